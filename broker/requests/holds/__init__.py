"""Requests that wait a moment for work under way, instead of getting a retriable error.

`broker/requests/hold_limits.py` has their limits. Each module here says what one kind of request waits for.
"""
