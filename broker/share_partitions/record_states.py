"""The life of a record in a share partition, as a table.

ACKNOWLEDGED and ARCHIVED are final. A release at the delivery limit is not a RELEASE: it ends delivery as a reject
does, with DEAD_LETTER if the group has a dead-letter topic and ARCHIVE if it has none.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import IntEnum, auto

from odradek.broker.coordinators.share.persister import RecordState


class Event(IntEnum):
    """What can happen to a record."""

    ACQUIRE = auto()
    RENEW = auto()
    ACCEPT = auto()
    RELEASE = auto()
    """By the member, by the expiry of the lock, or by the end of the member's session."""
    DEAD_LETTER = auto()
    ARCHIVE = auto()


TRANSITIONS: Mapping[tuple[RecordState, Event], RecordState] = {
    (RecordState.AVAILABLE, Event.ACQUIRE): RecordState.ACQUIRED,
    (RecordState.AVAILABLE, Event.ARCHIVE): RecordState.ARCHIVED,  # compacted, aborted, or a transaction marker
    (RecordState.ACQUIRED, Event.RENEW): RecordState.ACQUIRED,
    (RecordState.ACQUIRED, Event.ACCEPT): RecordState.ACKNOWLEDGED,
    (RecordState.ACQUIRED, Event.RELEASE): RecordState.AVAILABLE,
    (RecordState.ACQUIRED, Event.DEAD_LETTER): RecordState.ARCHIVING,
    (RecordState.ACQUIRED, Event.ARCHIVE): RecordState.ARCHIVED,
    (RecordState.ARCHIVING, Event.ARCHIVE): RecordState.ARCHIVED,
}

FINAL = frozenset(RecordState) - {state for state, _ in TRANSITIONS}
