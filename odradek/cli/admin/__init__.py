"""The commands that manage topics, groups, configs, transactions, users and access control lists."""
