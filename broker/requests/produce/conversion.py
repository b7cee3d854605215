"""Records that have to be rebuilt one by one become a batch in a process of their own.

They are messages of producers older than Kafka 0.11 (Produce 0 to 2), or batches with gaps in their offset deltas.
Rebuilding is a loop over every record, which in the broker would hold the interpreter lock against all other requests.
A request waits for a queue, whose worker has the process convert. At the queue's bound, and without a process, the
request's own thread converts: slower, with the same result.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Awaited
from odradek.broker.requests.produce.state import Produce
from odradek.log.records import budget as checks
from odradek.log.records.append_types import AppendOrigin, refused
from odradek.log.records.validation.batch_checks import check_batch
from odradek.network.server.requests.request import Request


class _OnItsOwnThread(NamedTuple):
    convert: Callable[[], None]

    def park(self, request: Request) -> None:
        self.convert()
        request.dispatch_again()


def wait_for_conversion(broker: BrokerContext, produce: Produce) -> Awaited:
    """The wait in which a request's `costly` batches are converted and checked. It is for a request in the pool."""
    queue, clock, checked = broker.up_conversions, broker.clock, produce.keep().checked

    def convert(of_worker: Any = None) -> None:
        for route, records in produce.costly.items():
            assert route.config is not None, "without a log nothing is checked"
            converted = queue and of_worker and queue.up_convert(records, route.config)
            unlimited = checks.Budget(clock.wall_ms(), clock.monotonic_ns)
            try:
                batch = check_batch(converted or records, AppendOrigin.CLIENT, route.config, unlimited)
            except Exception as error:
                batch = refused(records, error)
            checked[route.tp] = route.config, batch

    return (queue and queue.wait(broker.parking, produce.request, convert)) or _OnItsOwnThread(convert)
