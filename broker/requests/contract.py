"""The contract of a handler that takes requests in groups: Produce, Fetch, OffsetCommit, and those of share consumers.

It gets requests of its API, at most one of each connection, and a budget. The event loop passes a turn's requests with
`LOOP`, and a thread of the handler pool passes one request with `POOL`. The handler parses and checks them, and uses no
log. Each request then has one of four outcomes:

| Outcome    | The handler returns     | What follows                                                 |
|------------|-------------------------|--------------------------------------------------------------|
| Admitted   | It in a `LogWork`       | The dispatcher has it served, in one of `steps.py`'s steps   |
| Done       | Nothing about it        | It has its response                                          |
| Wait       | `(request, cause)`      | It is parked, and then returns to the loop or pool it was in |
| Too costly | `(request, TOO_COSTLY)` | It goes to the pool, or from there is refused                |

A request that waits or is too costly has had no effect. Its handler keeps what it has checked in `Request.parsed`.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar, Final, Generic, Protocol, TypeVar

from odradek.log.records.budget import UNLIMITED
from odradek.log.records.compression.codecs import DECOMPRESSION_LIMIT
from odradek.log.records.compression.expansion import QUICK_LIMIT
from odradek.network.protocol.codec.bounded import MAX_ENTRIES

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext
    from odradek.network.server.requests.request import Request


class Awaited(Protocol):
    """What a request waits for."""

    def park(self, request: Request) -> None:
        """Keep the request, and call its `dispatch_again` when the wait is over."""


TOO_COSTLY: Final = None
Waiting = Sequence[tuple["Request", Awaited]]
Unfinished = list[tuple["Request", Awaited | None]]
T = TypeVar("T")


class LogWork(Generic[T]):
    """What a handler has admitted of a group, and how that is served. All that may wait for a disk happens here."""

    __slots__ = ("admitted",)

    admitted: list[T]
    is_served_together: ClassVar[bool] = True
    """Whether the admitted gain from being served together. Otherwise each can be a step of its own."""

    def serve(self, step: list[T]) -> Waiting:
        """Serve some of the admitted. Each then has its response, is in a purgatory, or is returned to be parked."""
        raise NotImplementedError

    def requests_of(self, each: T) -> Iterable[Request]:
        raise NotImplementedError

    def directories_of(self, each: T) -> Hashable:
        """Identify the log directories that serving it uses. By default, all of the admitted count as alike."""
        return None

    def withdraw(self, step: list[T]) -> bool:
        """Undo the admission of a step, so that it can be dispatched again. Returns False if it must be served."""
        return False

    def hand_over(self) -> None:
        """Release what a step that a disk has stopped still holds for others. It follows steps that were put off."""


Admission = tuple[Unfinished, LogWork[Any] | None]
GroupHandler = Callable[["BrokerContext", "list[Request]", "Budget"], Admission]


@dataclass(frozen=True, slots=True)
class Budget:
    """What a handler may spend on one request, or, where the name says so, on all requests of its turn."""

    may_block: bool
    """Whether it may wait for a sync, for ZooKeeper or for a group's lock."""
    produce_bytes: int = UNLIMITED
    produce_entries: int = UNLIMITED
    """Topics and partitions."""
    batch_bytes: int = DECOMPRESSION_LIMIT
    """Of one batch after decompression."""
    turn_expanded_bytes: int = UNLIMITED
    turn_rebuilt_bytes: int = UNLIMITED
    """Of the records that are rebuilt or rejected one by one. A long loop in Python slows every thread."""
    fetch_bytes: int = UNLIMITED
    fetch_partitions: int = UNLIMITED
    """With those of its session: a request of 40 bytes may ask for very many."""
    turn_partitions: int = UNLIMITED
    commit_bytes: int = UNLIMITED
    commit_weight: int = UNLIMITED
    """Its size times the length of its group id, which each of its records repeats."""
    share_bytes: int = UNLIMITED
    share_partitions: int = UNLIMITED
    """With those of its session."""


LOOP: Final = Budget(
    may_block=False,
    produce_bytes=2 << 20,
    produce_entries=256,
    batch_bytes=QUICK_LIMIT,  # up to this size, an expander also gives up on very many tiny frames
    turn_expanded_bytes=8 << 20,  # about 30 ms of gzip
    turn_rebuilt_bytes=16 << 10,
    fetch_bytes=64 << 10,  # parsed in some milliseconds
    fetch_partitions=1_000,
    turn_partitions=4_000,
    commit_bytes=8 << 10,  # about 450 offsets, which take a millisecond
    commit_weight=2 << 20,
    share_bytes=16 << 10,
    share_partitions=200,
)
POOL: Final = Budget(
    may_block=True, produce_entries=MAX_ENTRIES, turn_rebuilt_bytes=32 << 10, fetch_partitions=MAX_ENTRIES // 2
)
"""Only too many entries are too costly for the pool. Records beyond its limit wait for the conversion process."""

QUICK_BYTES: Final = 64 << 10
"""The event loop runs a request of another API only up to this size, which is decoded in some milliseconds."""
QUICK_TRANSACTION_BYTES: Final = 2 << 10
"""At most about 500 partitions."""
