"""`odradek migrate`: moves topics from any Kafka cluster with their offsets, while its applications run."""
