"""What goes wrong when a program starts or uses a cluster."""

from __future__ import annotations

import sys

from odradek.platform import ALTERNATIVE


class ClusterError(Exception):
    """A cluster could not be started, or did not do what it was asked; the message says why."""


class ClusterTimeoutError(ClusterError, TimeoutError):
    """`produce`, `consume` or a wait did not finish in time; the message says how far it got."""


class InvalidFaultError(ClusterError, ValueError):
    """`inject` was given a fault that cannot fire."""


class RecordValueError(ClusterError, ValueError):
    """The value of the record at `partition` and `offset` does not fit the columns of a data frame."""

    def __init__(self, message: str, partition: int = -1, offset: int = -1) -> None:
        super().__init__(message)
        self.partition, self.offset = partition, offset


class RowValueError(ClusterError, ValueError):
    """The `row` of a data frame, counted from 0, cannot be written exactly. Only the first `stored` rows are stored."""

    def __init__(self, message: str, row: int = -1, stored: int = 0) -> None:
        super().__init__(message)
        self.row, self.stored = row, stored


class FaultNotFiredError(AssertionError):
    """The block of a fault has ended, and no request has matched it."""


class ClusterConfigWarning(UserWarning):
    """The configuration of a cluster has a key that brokers do not know."""


class TopicWarning(UserWarning):
    """A read or write of a data frame has succeeded, but its result may not be all that the caller expects."""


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
