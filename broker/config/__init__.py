"""The configuration of a broker, and of its topics and groups."""
