"""The bytes that each client has sent and received in the last five minutes, also on connections that have closed.

A request only adds to two counters of its connection. Each processor moves them into a history every half minute.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.network.protocol.api import ApiKey

if TYPE_CHECKING:
    from odradek.network.server.connections.state import ConnectionState
    from odradek.timer.clock import Clock

SLOT_MS: Final = 30_000
SLOTS: Final = 10
"""The full slots that count, beside the current one."""
MAX_CLOSED: Final = 2_000
"""Rows for closed connections. Beyond that, the smallest are summed by user and address, by user, and then all."""
MAX_NAME: Final = 255
OTHERS: Final = "(others)"
_CONTROL_APIS: Final = sum(
    1 << key
    for key in (
        *(ApiKey.API_VERSIONS, ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE),
        *(ApiKey.LEADER_AND_ISR, ApiKey.STOP_REPLICA, ApiKey.UPDATE_METADATA),
        *(ApiKey.ALTER_PARTITION, ApiKey.ALLOCATE_PRODUCER_IDS, ApiKey.CONTROLLED_SHUTDOWN, ApiKey.CREATE_TOPICS),
    )
)
"""What brokers and their controller send each other, with the broker's id as the client id."""


class Client(NamedTuple):
    """What the connections that are summed in one row have in common."""

    principal: str = OTHERS
    address: str = OTHERS
    listener: str = ""
    client_id: str = OTHERS
    software: str = ""
    version: str = ""
    is_control: bool = False
    """Whether the client id is a number, and all requests were of the kinds in `_CONTROL_APIS`."""


class Usage(NamedTuple):
    connections: int = 0
    closed: int = 0
    bytes_in: int = 0
    bytes_out: int = 0


_History = dict[int, tuple[int, int, int]]
"""By slot: closed connections, bytes in and bytes out."""


@dataclass(slots=True)
class _Meter:
    """An open connection's history, and how much of its counters that has."""

    history: _History = field(default_factory=dict)
    bytes_in: int = 0
    bytes_out: int = 0


class Traffic:
    """The traffic of one broker's clients. Thread-safe."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._open: dict[ConnectionState[Any], _Meter] = {}
        self._closed: dict[Client, _History] = {}

    @property
    def slot(self) -> int:
        return self._clock.monotonic_ms() // SLOT_MS

    def on_open(self, connection: ConnectionState[Any]) -> None:
        with self._lock:
            self._open[connection] = _Meter()

    def collect(self, connections: Iterable[ConnectionState[Any]], slot: int) -> None:
        """Put the new bytes of these open connections into a slot that has ended."""
        with self._lock:
            for connection in connections:
                meter = self._open.get(connection)
                if meter is not None and (new := _uncollected(connection, meter)) != (0, 0):
                    meter.history = _merged(slot, meter.history, {slot: (0, *new)})
                    meter.bytes_in, meter.bytes_out = meter.bytes_in + new[0], meter.bytes_out + new[1]

    def on_close(self, connection: ConnectionState[Any]) -> None:
        """Move a connection into the table of closed ones, unless it has sent no request."""
        slot = self.slot
        with self._lock:
            meter = self._open.pop(connection, None)
            if meter is not None and connection.client_id is not None:
                self._add(_client_of(connection), slot, meter.history, {slot: (1, *_uncollected(connection, meter))})
                if len(self._closed) > MAX_CLOSED:
                    self._shrink(slot)

    def usages(self) -> dict[Client, Usage]:
        """The clients that are connected, or were within the window. A connection counts from its first request."""
        slot = self.slot
        with self._lock:  # a history is replaced as a whole, so the sums need not keep the event loops waiting
            meters = [
                (each, meter.history, _uncollected(each, meter))
                for each, meter in self._open.items()
                if each.client_id is not None
            ]
            closed = list(self._closed.items())
        found = {client: Usage(0, *total) for client, history in closed if any(total := _total(history, slot))}
        for connection, history, (new_in, new_out) in meters:
            client, (_, bytes_in, bytes_out) = _client_of(connection), _total(history, slot)
            count, ended, sum_in, sum_out = found.get(client, Usage())
            found[client] = Usage(count + 1, ended, sum_in + bytes_in + new_in, sum_out + bytes_out + new_out)
        return found

    def _add(self, client: Client, slot: int, *histories: _History) -> None:
        self._closed[client] = _merged(slot, self._closed.get(client, {}), *histories)

    def _shrink(self, slot: int) -> None:
        """Forget what is too old, and sum the smallest rows until a quarter of the table is free."""
        self._closed = {client: history for client, history in self._closed.items() if max(history) >= slot - SLOTS}
        for kept_fields in (2, 1, 0):
            if len(self._closed) > MAX_CLOSED * 3 // 4:
                sizes = Counter({client: sum(_total(history, slot)[1:]) for client, history in self._closed.items()})
                for client, _ in sizes.most_common()[MAX_CLOSED // 2 :]:
                    kept: tuple[Any, ...] = client[:kept_fields]
                    self._add(Client(*kept), slot, self._closed.pop(client))


def _client_of(connection: ConnectionState[Any]) -> Client:
    info = connection.info
    chosen = connection.client_id or "", info.software_name, info.software_version
    client_id, software, version = (each[:MAX_NAME] for each in chosen)
    is_control = client_id.isdigit() and not connection.apis & ~_CONTROL_APIS
    principal = info.principal[:MAX_NAME]
    return Client(principal, info.client_host, info.listener_name, client_id, software, version, is_control)


def _uncollected(connection: ConnectionState[Any], meter: _Meter) -> tuple[int, int]:
    return connection.bytes_in - meter.bytes_in, connection.bytes_out + connection.outbox.sent - meter.bytes_out


def _merged(now: int, *histories: _History) -> _History:
    """A new history with the sums of these, without the slots that have left the window."""
    merged: _History = {}
    for history in histories:
        for slot, counts in history.items():
            if slot >= now - SLOTS:
                had = merged.get(slot)
                merged[slot] = counts if had is None else (had[0] + counts[0], had[1] + counts[1], had[2] + counts[2])
    return merged


def _total(history: _History, now: int) -> tuple[int, int, int]:
    closed = bytes_in = bytes_out = 0
    for slot, counts in history.items():
        if slot >= now - SLOTS:
            closed, bytes_in, bytes_out = closed + counts[0], bytes_in + counts[1], bytes_out + counts[2]
    return closed, bytes_in, bytes_out
