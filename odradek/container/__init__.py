"""The image's entry point and health check: they run services that were written for the common Kafka images."""
