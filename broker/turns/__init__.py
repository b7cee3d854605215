"""Handlers for a group of requests: the small ones of one API that a turn of the event loop has read."""
