"""ZooKeeper's client protocol: its numbers, its records and their bytes."""
