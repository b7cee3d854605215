"""The state of a log directory, and which uses of the directory it admits.

| A directory is | while |
|---|---|
| dragging | any call on it has lasted `DRAGGING_MS` |
| blocked | a dragging call has stopped an event loop or a handler pool |
| stalled | a client or a follower has waited the configured timeout for a call |
| late | work that a caller has stopped waiting for, such as a change of role, is unfinished |
| full | its free space has fallen below the reserve, and is not yet clearly above it: see `space.py` |
| exhausted | it is full, and so little of the reserve is left that the coordinators must stop too |
| failed | the broker has not restarted since an I/O error |

So background work or a read of old records that drags changes nothing for producers and other consumers. A *slow*
disk is another matter: `sync_speed.py` judges that by the speed of its syncs.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final, NamedTuple

CHECK_MS: Final = 100
DRAGGING_MS: Final = 200
HUNG_MS: Final = 1_000
"""From this age on, a call does not keep a request from the partitions of other directories."""
READERS: Final = 16
MAX_LATE_KEYS: Final = 100_000
"""How many partitions the late changes of one directory may name together."""


class State(NamedTuple):
    dragging_ms: int = 0
    """The age of the oldest dragging call."""
    worst_call: str = ""
    """A description of the dragging call that somebody has waited for longest, or else of the oldest."""
    waited_ms: int = 0
    """The longest time that a client or a follower has waited for one of the dragging calls."""
    hung_reads: int = 0
    """The number of reads that somebody has waited `HUNG_MS` for."""
    is_blocked: bool = False
    is_stalled: bool = False
    late_work: int = 0
    """The number of late pieces of work."""
    late_partitions: int = 0
    """The number of partitions that the late work names, with repetitions."""
    has_failed: bool = False
    """This is the only record of the directory's failure."""
    is_full: bool = False
    is_exhausted: bool = False


HEALTHY: Final = State()


class Use(Enum):
    APPEND = auto()
    READ = auto()
    """A request takes the locks of a partition, and reads at most what the page cache has."""
    COLD_READ = auto()
    """A request needs one of the directory's reader threads."""
    FOLLOW = auto()
    """A replica fetches from its leader, or a leader proposes an ISR."""
    BACKGROUND = auto()
    CHANGE = auto()
    """The broker creates, moves or deletes a replica, or changes its role."""
    GROW = auto()
    """The directory takes more records: from a producer, a leader or another directory."""
    COORDINATE = auto()
    """The same for the records of a coordinator."""


class Admission(Enum):
    GO = auto()
    WAIT = auto()
    """The work would be delayed. The caller keeps its thread away from it, unless the work is worth the delay."""
    REFUSE = auto()


GO, WAIT, REFUSE = Admission


def _keeps_requests_away(state: State, is_late: bool) -> bool:
    return state.is_blocked or is_late or (state.has_failed and state.late_work > 0)


def _append(state: State, is_late: bool) -> Admission:
    if not _keeps_requests_away(state, is_late):
        return GO
    return REFUSE if state.is_stalled or state.has_failed else WAIT


def _read(state: State, is_late: bool) -> Admission:
    """Decide whether a read goes ahead, waits or is refused.

    A late partition may have another leader by now, so its reader must look elsewhere.
    """
    if not _keeps_requests_away(state, is_late):
        return GO
    return REFUSE if is_late or state.has_failed else WAIT


def _cold_read(state: State, _: bool) -> Admission:
    return REFUSE if state.hung_reads >= READERS else WAIT if state.hung_reads else GO


def _follow(state: State, _: bool) -> Admission:
    return REFUSE if state.has_failed else WAIT if state.is_stalled else GO


def _background(state: State, _: bool) -> Admission:
    if state.is_blocked or state.is_stalled or state.late_work or state.has_failed:
        return REFUSE
    return WAIT if state.dragging_ms else GO


def _change(state: State, _: bool) -> Admission:
    """Decide whether a change goes ahead, waits or is refused.

    A failed directory admits a change, which then gets the storage error that its sender must see.
    """
    if state.late_partitions >= MAX_LATE_KEYS:
        return REFUSE
    return WAIT if state.is_blocked or state.is_stalled or state.late_work else GO


def _grow(state: State, _: bool) -> Admission:
    return REFUSE if state.is_full else GO


def _coordinate(state: State, _: bool) -> Admission:
    return REFUSE if state.is_exhausted else GO


RULES: Final[dict[Use, Callable[[State, bool], Admission]]] = {
    Use.APPEND: _append,
    Use.READ: _read,
    Use.COLD_READ: _cold_read,
    Use.FOLLOW: _follow,
    Use.BACKGROUND: _background,
    Use.CHANGE: _change,
    Use.GROW: _grow,
    Use.COORDINATE: _coordinate,
}
"""Each rule takes the directory's state, and whether late work names the partition in question."""
