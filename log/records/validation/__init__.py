"""The checks of batches that a leader or a follower appends."""
