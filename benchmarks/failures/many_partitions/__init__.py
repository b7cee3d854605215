"""What applications wait for when a broker of a cluster with many other partitions dies or stops."""
