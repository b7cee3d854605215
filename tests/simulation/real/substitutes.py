"""What of the product's surroundings is replaced while a simulation runs, and nothing else is.

- `threading`, `queue` and `time` of every module of the product, by `threads.py`;
- the sockets of `network.client.connection`, by `network.py`;
- the event loop of a processor, by `event_loop.py`;
- the limit on descriptors, by what the seed says;
- fsync and the truncation of files, by `disk.py`.

A broker is handed its `SocketServer` (`server.py`) and its ZooKeeper session (`sessions.py`).
"""

from __future__ import annotations

import logging
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Any

from odradek.broker.api import import_handlers
from odradek.broker.coordinators.groups import group
from odradek.broker.coordinators.transactions.state import TransactionMetadata
from odradek.broker.server import broker_server
from odradek.log.files import spare_descriptors
from odradek.log.management import log_table
from odradek.log.partition import partition_log
from odradek.log.partition.local import local_log
from odradek.log.segments import file_records, index_file, segment, txn_index
from odradek.network.client import connection
from odradek.platform import traced_lock
from odradek.platform.traced_lock import TracedLock
from tests.simulation.real import threads
from tests.simulation.real.disk import Disk
from tests.simulation.real.network import Net, socket_module
from tests.simulation.real.runtime import Runtime, activate
from tests.simulation.real.server import install_event_loop

PRODUCT = tuple(
    f"odradek.{name}." for name in ("platform", "timer", "network", "log", "controller", "client", "schemas", "broker")
)
_REAL_LOCKS = (
    file_records,
    index_file,
    segment,
    spare_descriptors,
    txn_index,
    partition_log,
    local_log,
    log_table,
    group,
)
"""No thread waits under the traced locks of these modules, unless a disk hangs; see `simulate_all_locks`."""
Patch = Callable[[Any, str, Any], None]


@contextmanager
def installed(owner: Runtime, net: Net, disk: Disk) -> Iterator[Patch]:
    """Everything is as it was at the end. Yields what the simulation's own seams are set with."""
    undo: list[tuple[Any, str, Any]] = []

    def patch(target: Any, name: str, value: Any) -> None:
        undo.append((target, name, getattr(target, name)))
        setattr(target, name, value)

    import_handlers()
    disabled = logging.root.manager.disable
    try:
        for module in product_modules():
            if getattr(module, "threading", None) is threading:
                patch(module, "threading", threads.THREADING)
            if getattr(module, "SimpleQueue", None) is SimpleQueue:
                patch(module, "SimpleQueue", threads.SimpleQueue)
            if getattr(module, "TracedLock", None) is TracedLock and module not in _REAL_LOCKS:
                patch(module, "TracedLock", threads.TracedLock)
        patch(traced_lock, "WAITS", {})
        patch(sys.modules["odradek.timer.executor"], "queue", threads.QUEUE)
        clock = sys.modules["odradek.timer.clock"]
        assert vars(clock)["time"] is time
        patch(clock, "time", threads.TIME)
        patch(clock.SystemClock, "monotonic_ns", staticmethod(threads.TIME.monotonic_ns))  # bound at its import
        patch(connection, "socket", socket_module(net))
        install_event_loop(patch)
        disk.install(patch)
        activate(owner)
        yield patch
    finally:
        activate(None)
        for target, name, value in reversed(undo):
            setattr(target, name, value)
        logging.disable(disabled)


def simulate_all_locks(patch: Patch) -> None:
    """Also those that modules import by name, like a log's. They cost a fifth more CPU, and change no trace unless a
    thread waits under one. Call it before a broker starts."""
    for module in product_modules():
        for name, value in list(vars(module).items()):
            if value is threading.Lock or value is threading.RLock:
                patch(module, name, threads.Lock if value is threading.Lock else threads.RLock)
            elif value is TracedLock:
                patch(module, name, threads.TracedLock)
    patch(TransactionMetadata, "__init__", _with_simulated_lock(TransactionMetadata.__init__))


def _with_simulated_lock(initialize: Callable[..., None]) -> Callable[..., None]:
    """A dataclass has bound the real lock as its field's factory."""

    def initialized(self: Any, *arguments: Any, **named: Any) -> None:
        lock = threads.TracedLock()
        lock.name = f"{type(self).__name__}.lock"
        lock.names.add(lock.name)
        initialize(self, *arguments, **{"lock": lock} | named)

    return initialized


def product_modules() -> list[Any]:
    return [module for name, module in sorted(sys.modules.items()) if name.startswith(PRODUCT) and module is not None]


SERVER: Any = broker_server
