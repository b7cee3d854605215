"""Errors that only Windows causes."""


class HeldError(Exception):
    """Somebody has a file open, and so refuses a call on it. It is no `OSError`, because the disk has not failed."""
