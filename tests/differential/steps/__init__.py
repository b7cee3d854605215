"""The steps of a sequence. Each takes the session and JSON values, and can run in any state of the broker.

A step returns only when everything that it set off has finished, so no result depends on timing.
"""
