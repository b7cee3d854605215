"""The commands that write, read and delete records, look up offsets, and measure throughput."""
