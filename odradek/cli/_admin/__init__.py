"""The commands that administer a cluster: its health, features, topics, configs, users and transactions."""
