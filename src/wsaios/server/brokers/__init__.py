"""What the MQTT and Kafka adapters share: the checks of a submission, its retries, and the form of its outcome."""
