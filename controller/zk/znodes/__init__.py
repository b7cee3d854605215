"""The znodes of a cluster: their paths, their JSON, and typed operations on each kind."""
