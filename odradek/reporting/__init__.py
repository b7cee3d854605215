"""What every layer reports with: the interfaces of metrics, and counts in messages."""
