"""The commands that read a cluster, on each release of Apache Kafka that they support as a source."""
