"""The security of a local cluster: its certificates and passwords, and what its clients need to know."""
