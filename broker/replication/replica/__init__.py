"""What one replica knows about its own log, and what it tells the controller and its next run."""
