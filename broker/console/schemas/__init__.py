"""The child process in which the console calls a schema registry and decodes with its schemas."""
