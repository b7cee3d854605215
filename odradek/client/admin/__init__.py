"""The administrative requests, each built in one place for the commands, the console, test clusters and Spark."""
