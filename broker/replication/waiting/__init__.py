"""Fetches, writes and other requests that wait for records or replicas, and the queue of deferred checks."""
