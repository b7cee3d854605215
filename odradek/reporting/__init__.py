"""What every layer reports with: the interfaces of metrics, the audit log, and counts in messages."""
