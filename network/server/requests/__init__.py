"""A request as handlers see it, the queue and the threads that serve it, and its metrics."""
