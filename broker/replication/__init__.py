"""The partitions of a broker: their leaders, followers and in-sync replicas."""
