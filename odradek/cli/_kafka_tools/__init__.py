"""Kafka's shell tools in the container image, translated onto the commands of `odradek`."""
