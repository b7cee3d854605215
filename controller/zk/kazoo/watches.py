"""The watches of one session, and the SetWatches requests that restore them on a new connection.

A server forgets watches when a connection ends. SetWatches registers them again and fires those whose znode has changed
since a given zxid. The Java client sends it after each reconnect; kazoo does not implement it.
"""

from __future__ import annotations

import struct
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum
from typing import ClassVar

from kazoo.protocol.serialization import write_string

# Of the paths in one request: far below jute.maxbuffer.
_BATCH_BYTES = 32 * 1024


class WatchKind(Enum):
    """What a watch waits for, in the order of the lists in a SetWatches request."""

    DATA = "the data of an existing znode"
    EXISTS = "the creation of a missing znode"
    CHILDREN = "the children of a znode"


@dataclass(frozen=True, slots=True)
class SetWatches:
    """A request in the form that kazoo's connection expects. `paths` are already encoded."""

    type: ClassVar[int] = 101
    since_zxid: int
    paths: dict[WatchKind, list[bytes]] = field(default_factory=lambda: {kind: [] for kind in WatchKind}, repr=False)

    def serialize(self) -> bytes:
        lists = (struct.pack("!i", len(paths)) + b"".join(paths) for paths in self.paths.values())
        return struct.pack("!q", self.since_zxid) + b"".join(lists)

    def deserialize(self, data: bytes, offset: int) -> None:
        """Decode nothing, since the response has no body."""


class Watches:
    """Watches that are set and have not fired, by absolute path. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._set: set[tuple[str, WatchKind]] = set()

    def __len__(self) -> int:
        return len(self._set)

    def add(self, path: str, kind: WatchKind) -> None:
        with self._lock:
            self._set.add((path, kind))

    def remove(self, path: str, *kinds: WatchKind) -> bool:
        """Remove a path's watches of these kinds, and return whether it had any."""
        with self._lock:
            before = len(self._set)
            self._set.difference_update((path, kind) for kind in kinds)
            return len(self._set) < before

    def requests(self, since_zxid: int) -> Iterator[SetWatches]:
        """The requests that restore all watches of a client that has seen everything up to `since_zxid`."""
        with self._lock:
            watches = list(self._set)
        request, size = SetWatches(since_zxid), 0
        for path, kind in watches:
            encoded = write_string(path)
            request.paths[kind].append(encoded)
            size += len(encoded)
            if size >= _BATCH_BYTES:
                yield request
                request, size = SetWatches(since_zxid), 0
        if size:
            yield request
