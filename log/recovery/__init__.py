"""Opening the logs when a broker starts, and repairing what a crash has left."""
