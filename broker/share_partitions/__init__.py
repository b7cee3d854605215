"""Share partitions (KIP-932) on their leader: which records the members of a share group have acquired."""
