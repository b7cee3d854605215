"""What the controller does when brokers come, stop, fail or return."""
