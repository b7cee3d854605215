"""Seeded sequences of raw requests, run on Odradek and on Apache Kafka 4.4.0. See docs/development/testing.md."""
