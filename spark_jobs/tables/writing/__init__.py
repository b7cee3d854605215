"""A run of ``odradek spark table``: its options, and how each micro-batch becomes a commit and dead letters."""
