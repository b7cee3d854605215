"""The log of one partition: its appends, reads, offsets, leader epochs, recovery, cuts and retention."""
