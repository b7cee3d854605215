"""Applications that people run on Kafka, each with a small job on three brokers, of which one is killed."""
