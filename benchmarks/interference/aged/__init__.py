"""The aged cluster: large groups and long histories, beside Apache Kafka."""
