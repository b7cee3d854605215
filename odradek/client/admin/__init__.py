"""Administrative calls: topics, configs, users, permissions, open transactions, and the state of partitions."""
