"""How other processes find a running local cluster: its notes, its supervisor's address and its logs."""
