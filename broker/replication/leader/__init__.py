"""What a leader does: it serves reads, changes the ISR, deletes records, and notices that it may be isolated."""
