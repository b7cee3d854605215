"""Java and librdkafka producers with their default settings, beside Apache Kafka with and without syncs."""
