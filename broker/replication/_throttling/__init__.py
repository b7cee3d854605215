"""The replication throttles (KIP-73), and the traffic that they count."""
