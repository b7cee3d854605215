"""A turn's Produce requests, whatever their shape: each partition's batches share a write.

The steps and their rules are in the modules beside this one. This module only decides by cost which requests
the event loop leaves to the handler pool.
"""

from __future__ import annotations

from functools import partial
from itertools import filterfalse
from operator import attrgetter
from typing import Final

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.produce import wire
from odradek.broker.requests.produce.admission import Produce, admit
from odradek.broker.requests.produce.appending import append, finish, is_ready
from odradek.broker.requests.produce.holding import Gate, gate_of, holds_for_partitions
from odradek.broker.requests.produce.outline import has_more_than
from odradek.broker.requests.produce.routes import Routes
from odradek.broker.requests.produce.waiting import terms_of
from odradek.broker.requests.read_ahead import Terms, has_more
from odradek.broker.requests.turns import by_directory, has_quotas, share_time
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.budget import Budget, TooCostlyError
from odradek.log.records.compression.expansion import QUICK_LIMIT
from odradek.log.records.scan.summary import IS_NATIVE
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.request import Request

_REQUEST_BYTES: Final = 2 << 20 if IS_NATIVE else 1 << 20
_REQUEST_ENTRIES: Final = 256
"""Topics and partitions of one request."""
_BATCH_BYTES: Final = QUICK_LIMIT if IS_NATIVE else 256 << 10
"""Of one batch after decompression. Up to 1 MiB, an expander also gives up on very many tiny frames."""
_TURN_BYTES: Final = 8 << 20
"""Of all batches of a turn after decompression: about 30 ms of gzip."""
_TURN_LOOP_BYTES: Final = 16 << 10
"""Of the records that a turn rebuilds or rejects one by one."""
_REQUEST: Final = attrgetter("request")


class ProduceGroups:
    """`handle` is the group handler of Produce."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker
        self._routes: Routes | None = None
        """Lock-free: replaced as a whole."""

    def handle(self, requests: list[Request]) -> list[Request]:
        broker = self._broker
        clock = broker.clock
        began_ns = requests[0].responder.now_ns() if has_quotas(broker) else 0
        routes = self._routes = self._routes.current() if self._routes else Routes(broker, _may_sync)
        budget = Budget(clock.wall_ms(), clock.monotonic_ns, _TURN_LOOP_BYTES, _TURN_BYTES, _BATCH_BYTES)
        checked: list[Produce] = []
        declined = []
        for request in requests:
            try:
                produce = admit(broker, routes, request, _parse(request), budget)
                if produce.costly:
                    produce.release()
                    request.conversion = None
                    declined.append(request)
                elif not (produce.failures and holds_for_partitions(broker, routes, produce)):
                    checked.append(produce)
            except (TooCostlyError, wire.TooManyEntriesError):
                declined.append(request)
            except Exception as error:
                fail_request(request, broker, error)
        (admitted := broker.replica_manager.drains.admitted).update(checked)
        if (gate := gate_of(broker)) is not None:
            held = set(filter(partial(self._is_held, gate), checked))
            admitted.difference_update(held)
            checked = list(filterfalse(held.__contains__, checked))
        if any(map(has_more, checked)) and not broker.replica_manager.disks.has_several:
            broker.read_ahead.gather(checked, self._terms_if_certain, partial(self._admit_next, routes, budget, gate))
        if len(requests) > 1 and broker.replica_manager.disks.has_several:
            serve = partial(self._append, began_ns)
            by_directory(broker, checked, _directories_of, _REQUEST, serve, admitted.difference_update)
        else:
            self._append(began_ns, checked)
        return declined

    def _is_held(self, gate: Gate, produce: Produce) -> bool:
        """A request that fails here is left out too."""
        try:
            return gate.holds(produce)
        except Exception as error:
            fail_request(produce.request, self._broker, error)
            return True

    def _admit_next(
        self, routes: Routes, budget: Budget, gate: Gate | None, _: Produce, request: Request
    ) -> Produce | None:
        produce = admit(self._broker, routes, request, _parse(request), budget)
        return produce if gate is None or gate.passes(produce) else None

    def _terms_if_certain(self, produce: Produce) -> Terms | None:
        """A failure with acks=0 closes the connection, and a transaction may need a verification."""
        is_certain = produce.acks and not (produce.costly or produce.transactional)
        return terms_of(self._broker, produce) if is_certain else None

    def _append(self, began_ns: int, checked: list[Produce]) -> None:
        """All that may wait for a disk or for the lock of a log."""
        broker, ready = self._broker, []
        for produce in checked:
            try:
                if is_ready(broker, produce):
                    ready.append(produce)
            except Exception as error:
                fail_request(produce.request, broker, error)
        try:
            waits = append(broker, ready)
            if began_ns:
                share_time([produce.request for produce in ready], began_ns)
            finish(broker, ready, waits)
        finally:
            broker.replica_manager.drains.admitted.difference_update(checked)
        if broker.action_queue.actions:
            broker.action_queue.run()


def _directories_of(produce: Produce) -> frozenset[str]:
    partitions = [route.partition for topic in produce.topics for route in topic.batches]
    return frozenset([log.parent_dir for each in partitions if each is not None and (log := each.log) is not None])


def _may_sync(log: PartitionLog) -> bool:
    """The first append to a new log may have to write its topic id."""
    return log.metadata_dirty


def _parse(request: Request) -> wire.Parsed:
    """Raises ProtocolError, and TooCostlyError or TooManyEntriesError before much is read."""
    version = request.header.api_version
    if request.size > _REQUEST_BYTES:
        raise TooCostlyError
    parsed = wire.parse(request.frame, request.body_offset, version, _REQUEST_ENTRIES)
    if parsed is not None:
        return parsed
    try:
        if has_more_than(_REQUEST_ENTRIES, request.body, version):
            raise TooCostlyError
    except (ProtocolError, IndexError):  # its size is unknown, so the pool finds out what is wrong with it
        raise TooCostlyError from None
    return wire.of_message(request.message, version)
