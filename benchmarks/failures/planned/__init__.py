"""What producers lose, repeat and wait for when leaders are replaced on purpose."""
