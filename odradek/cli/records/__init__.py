"""The commands that write, read, copy and delete records, look up offsets, and measure throughput."""
