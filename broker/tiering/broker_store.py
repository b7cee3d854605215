"""The store as a broker uses it.

It takes no write until it has passed the probe, so that a broker can start while the store is down. It takes none that
`twins` forbids. It reports every download, for the metrics and `remote.log.manager.fetch.max.bytes.per.second`.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator, Sequence

from odradek.broker.tiering.twins import TwinWatch
from odradek.log.remote.store.interface import Store, Stored, StoreError
from odradek.log.remote.store.probe import UnsuitableStore, probe
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.tiering.broker_store")

START_WAIT_MS = 5_000


class BrokerStore(Store):
    """The `Store` of a broker, which probes the store that it wraps. `name` is that of the probe's object."""

    def __init__(self, store: Store, name: str, clock: Clock) -> None:
        self.on_download: Callable[[str, int], None] = lambda key, size: None
        """Told the key and the size, on the thread that has read it."""
        self.twins: TwinWatch | None = None
        """Set before the first write of a leader."""
        self._store = store
        self._name = name
        self._clock = clock
        self._changed = threading.Condition()
        self._is_probing = False
        self._has_passed = False  # lock-free: only changes from False to True
        self._failure: StoreError | UnsuitableStore | None = None

    def __repr__(self) -> str:
        return repr(self._store)

    def probe_at_start(self, scheduler: Scheduler) -> None:
        """Probe the store while the broker starts.

        Raises `UnsuitableStore`. A store that fails, or takes long, only causes a warning.
        """
        self._is_probing = True
        scheduler.schedule_once("probe-remote-store", self._probe)
        self._await_probe()
        failure = self._failure
        if isinstance(failure, UnsuitableStore):
            raise failure
        if not self._has_passed:
            reason = failure or f"no response within {START_WAIT_MS} ms"
            logger.warning("starting without the remote store %s, which will be tried again: %s", self, reason)

    def _await_probe(self) -> None:
        deadline = self._clock.monotonic_ms() + START_WAIT_MS
        with self._changed:
            while self._is_probing and (left := deadline - self._clock.monotonic_ms()) > 0:
                self._clock.wait(self._changed, left)

    def _probe(self) -> None:
        try:
            probe(self._store, self._name)
            self._has_passed, self._failure = True, None
        except (StoreError, UnsuitableStore) as error:
            self._failure = error
        finally:
            with self._changed:
                self._is_probing = False
                self._changed.notify_all()

    def _writable(self) -> Store:
        if not self._has_passed:
            with self._changed:
                is_mine, self._is_probing = not self._is_probing, True
            if is_mine:
                self._probe()
            else:
                self._await_probe()
            if not self._has_passed:
                raise StoreError(str(self._failure or f"{self} has not responded to the probe yet"))
        return self._store

    def get(self, key: str) -> Stored:
        stored = self._store.get(key)
        self.on_download(key, len(stored.data))
        return stored

    def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        data = self._store.get_range(key, start, length)
        self.on_download(key, len(data))
        return data

    def put(self, key: str, data: bytes | bytearray | memoryview) -> None:
        if self.twins is not None:
            self.twins.refuse_twin()
        self._writable().put(key, data)

    def replace(self, key: str, data: bytes, version: str | None) -> str:
        if self.twins is not None:
            self.twins.allow(key, is_deletion=False)
        return self._writable().replace(key, data, version)

    def delete(self, keys: Sequence[str]) -> None:
        if self.twins is not None and keys:
            self.twins.allow(keys[0], is_deletion=True)
        self._writable().delete(keys)

    def keys(self, prefix: str) -> Iterator[str]:
        return self._store.keys(prefix)

    def folders(self, prefix: str) -> list[str]:
        return self._store.folders(prefix)

    def close(self) -> None:
        self._store.close()
