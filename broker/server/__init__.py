"""The broker's process: its command line, the order of its start and stop, and why a start fails."""
