"""Opening the logs when a broker starts, and mending what a crash has left."""
