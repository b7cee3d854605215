"""Creating, growing and deleting topics, and the placement of their replicas."""
