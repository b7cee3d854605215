"""Changes of a partition's leader, ISR and replicas that a client, a leader or a replica asks for."""
