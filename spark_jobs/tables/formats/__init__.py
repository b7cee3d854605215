"""Tables as Delta Lake and Iceberg keep them: their creation, commits, history, partitions and merges."""
