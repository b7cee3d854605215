"""The steps that turn a container's variables and mounted files into its `Plan`, by the rules of the Kafka images."""
