"""Seeded scenarios, each run with Spark's Kafka connector and with the `odradek` format, and compared."""
