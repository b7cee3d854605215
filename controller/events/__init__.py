"""The controller's event thread, what its events share, and the means for work that spans several events."""
