"""Everything that answers the network: REST, gRPC, MQTT, Kafka, the dashboard and access control."""
