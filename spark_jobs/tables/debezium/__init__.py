"""Turns Debezium's change events into the rows of a table."""
