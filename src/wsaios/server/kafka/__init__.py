"""Makes a task or a run of each record of a Kafka topic, and writes its outcome to another topic."""
