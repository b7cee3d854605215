"""What waits for replicas: one delayed operation a file, and the queue of deferred checks."""
