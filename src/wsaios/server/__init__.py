"""Everything that answers the network: REST, gRPC, MQTT, the dashboard and access control."""
