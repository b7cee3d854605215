"""Requests that wait a moment for work under way, instead of getting a retriable error.

`broker/requests/hold_purgatory.py` has the mechanism. Each other module says what one kind of request waits for.
"""
