"""The share coordinator, which stores share partitions in `__share_group_state`, and the persister that reaches it."""
