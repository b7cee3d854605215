"""Errors that tell a client about the state of the broker, and the real events that bring that state about.

Without the event, the client would act on a falsehood. One that is told UNKNOWN_MEMBER_ID, for example, joins under a
new id, and the group would wait a whole session for the old one.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from odradek.client.errors import CommandError
from odradek.dev.discovery.channel import ask_supervisor

logger = logging.getLogger("dev.faults")

_TIMEOUT_S: Final = 10
_REMOVAL: Final = ("remove_member", ("group_id", "member_id"))
_FENCING: Final = ("fence", ("transactional_id",))
_EVENTS: Final = {
    "UNKNOWN_MEMBER_ID": _REMOVAL,
    "ILLEGAL_GENERATION": _REMOVAL,
    "FENCED_MEMBER_EPOCH": _REMOVAL,
    "FENCED_INSTANCE_ID": _REMOVAL,
    "REBALANCE_IN_PROGRESS": ("rebalance", ("group_id",)),
    "PRODUCER_FENCED": _FENCING,
    "INVALID_PRODUCER_EPOCH": _FENCING,
}
"""By error: the supervisor's event, and the fields of the request that are its arguments."""


def implied_event(directory: Path, error: str | None, message: Any) -> Callable[[], None] | None:
    """What must happen before the sender of `message` gets the error. It blocks, and needs free request handlers."""
    if error not in _EVENTS:
        return None
    event, fields = _EVENTS[error]
    arguments = [getattr(message, name, None) or getattr(message, f"v3_and_below_{name}", None) for name in fields]

    def cause() -> None:
        try:
            ask_supervisor(directory, event, timeout_s=_TIMEOUT_S, arguments=arguments)
        except CommandError as failure:
            logger.info("%s is sent without its event: %s", error, failure)

    return cause if all(arguments) else None
