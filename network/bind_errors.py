"""Tells a port that the process may not use from a file that it may not use."""


class ForbiddenPortError(PermissionError):
    """The process may not bind a listener's port, usually because that is a privileged one."""
