"""Accepted connections: their state, their transports, and the responses that they are owed."""
