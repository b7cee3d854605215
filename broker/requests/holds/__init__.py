"""Requests that wait a moment for work under way, instead of getting a retriable error.

`purgatory.py` has the mechanism. Each other module says what one kind of request waits for.
"""
