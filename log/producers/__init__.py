"""What a partition knows about its producers: sequences, open transactions, and snapshots of both."""
