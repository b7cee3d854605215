"""Child processes: how they are started, restarted and stopped, and how they end with their parent."""
