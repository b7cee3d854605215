"""Lets code that handles one znode at a time share its round trips among many znodes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, TypeVar

from odradek.controller.zk.ops import Code, Exists, GetChildren, GetData, Multi, Request, Response, Sync
from odradek.controller.zk.session import RequestTooLargeError, Session

PORTION: Final = 200
"""How many topics or other entities are read ahead, and then written, together."""
_LONGEST_PATH: Final = 512
"""Clients choose the names, and many longer ones would make a request too large."""

_T = TypeVar("_T")


def in_portions(items: Sequence[_T]) -> Iterator[Sequence[_T]]:
    return (items[start : start + PORTION] for start in range(0, len(items), PORTION))


class ReadAhead:
    """Remembers ZooKeeper's responses for one portion of work. It is for one thread.

    The first read of one of the `paths` fetches them all, and no other read is sent twice. Only the first `Sync` is
    sent, so a read after it sees the writes that were complete before the portion began. A write is passed on, and its
    znodes are read again afterwards.
    """

    def __init__(self, session: Session, paths: Iterable[str]) -> None:
        self._session = session
        self._planned = dict.fromkeys(GetData(it) for it in paths if len(it) <= _LONGEST_PATH)
        self._known: dict[Request, Response] = {}

    def submit(self, requests: Sequence[Request]) -> list[Response]:
        """As `Session.submit`."""
        if not all(isinstance(each, GetData | Exists | GetChildren | Sync) for each in requests):
            self._forget(requests)
            return self._session.submit(requests)
        if Sync() in requests and Sync() not in self._known:
            self._known.clear()
        if any(each in self._planned and each not in self._known for each in map(self._as_planned, requests)):
            try:
                self._fetch(self._planned)
            except RequestTooLargeError:
                self._planned.clear()
        reads = list(map(self._as_planned, requests))
        self._fetch(reads)
        return [self._known[each] for each in reads]

    def _as_planned(self, request: Request) -> Request:
        """The read of a znode also tells whether it exists, unless it is refused."""
        if not isinstance(request, Exists) or (read := GetData(request.path)) not in self._planned:
            return request
        return read if read not in self._known or self._known[read].code in (Code.OK, Code.NO_NODE) else request

    def _fetch(self, requests: Iterable[Request]) -> None:
        if unknown := [each for each in requests if each not in self._known]:
            self._known.update(zip(unknown, self._session.submit(unknown), strict=True))

    def _forget(self, writes: Sequence[Request]) -> None:
        ops = [op for each in writes for op in (each.ops if isinstance(each, Multi) else (each,))]
        for path in (getattr(op, "path", "") for op in ops):
            parent = path.rpartition("/")[0]
            for read in (GetData(path), Exists(path), GetChildren(parent), GetChildren(parent, watch=False)):
                self._known.pop(read, None)
