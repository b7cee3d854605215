"""How the controller tells the brokers: LeaderAndIsr, UpdateMetadata and StopReplica, batched, queued and sent."""
