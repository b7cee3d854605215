"""What goes wrong with a cluster of a program."""

from __future__ import annotations

import sys

from odradek.platform import ALTERNATIVE


class ClusterError(Exception):
    """A cluster could not be started, or did not do what it was asked; the message says why."""


class ClusterTimeoutError(ClusterError, TimeoutError):
    """`produce`, `consume` or a wait did not finish in time; the message says how far it got."""


class InvalidFaultError(ClusterError, ValueError):
    """`inject` was given a fault that cannot fire."""


class FaultNotFiredError(AssertionError):
    """The block of a fault has ended, and no request has matched it."""


class ClusterConfigWarning(UserWarning):
    """The configuration of a cluster has a key that brokers do not know."""


def unsupported_platform() -> str | None:
    """Why brokers and commands cannot run on this system; None if they can."""
    if sys.platform == "win32":
        if sys.getwindowsversion().major < 10:
            return f"Windows before version 10 is not supported; {ALTERNATIVE}"
        try:
            import win32file  # noqa: F401
        except ImportError as error:
            return f"pywin32 cannot be loaded ({error}); install it again, or {ALTERNATIVE}"
    return None
