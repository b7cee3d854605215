"""One local cluster: its brokers, its schema registry, its directory, and the topics and users in it."""
