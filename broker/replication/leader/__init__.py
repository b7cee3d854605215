"""What a leader does for readers and followers: reads, and changes of the ISR."""
