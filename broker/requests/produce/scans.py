"""What a Produce request costs for each partition. Cython compiles this file with the types of `scans.pxd`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from odradek.log.records import slices, traits
from odradek.log.records.core import Reader
from odradek.log.records.scan.produced import scan_opened

if TYPE_CHECKING:
    from odradek.broker.requests.caches.routes import Route, Routes
    from odradek.log.records.budget import Budget

_ROOM_BYTES = 4096
_PARTITIONS_IN_SLICE = 128
"""A checksum of up to 32 KiB keeps the GIL, so these take about a millisecond."""
_TRANSACTIONAL = traits.TRANSACTIONAL  # as a variable of this module, it is a C number in the compiled form


class Scans:
    """Finds the routes of the batches in one dispatch, and scans them. `work` is what remains of the budget."""

    def __init__(self, routes: Routes, work: Budget, may_block: bool) -> None:
        self.routes = routes
        self.work = work
        self.may_block = may_block
        self.reader = Reader(b"", _ROOM_BYTES)

    def of_topic(
        self, key: str | bytes, known: dict[int, Route], sent: dict[int, Any], stop: int, batches: dict[Route, Any]
    ) -> tuple[list[Route], list[tuple[Route, Any]], int]:
        """Puts each partition's batch in `batches`, or the error of its scan. Raises what `Routes.find` raises.

        Returns the routes, those with their records that cannot simply go to the log, and the others' `memory_bytes`.
        """
        listed, concerning, memory = [], [], 0
        for index, records in sent.items():
            route = known.get(index)
            if route is None:
                route = self.routes.find(key, index, self.may_block)
            listed.append(route)
            if not len(listed) % _PARTITIONS_IN_SLICE:
                slices.let_others_run()
            try:
                self.reader.open(records or b"")
                batch = batches[route] = scan_opened(self.reader, route.max_bytes, stop, self.work)
            except Exception as error:
                batches[route] = error
            else:
                concerns = route.concerns
                if not batch.traits & (stop | concerns | _TRANSACTIONAL):
                    memory += batch.memory_bytes
                    continue
            concerning.append((route, records or b""))
        self.reader.open(b"")  # the last batch may have expanded to many megabytes
        return listed, concerning, memory
