"""Serves fetches and offset look-ups from the remote store."""
