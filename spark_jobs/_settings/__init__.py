"""The options of a read or a write, parsed into values that travel to the executors."""
