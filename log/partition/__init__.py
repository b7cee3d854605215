"""The log of one partition: its appends, reads, offsets and leader epochs."""
