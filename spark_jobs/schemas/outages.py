"""Lets a query wait for a schema registry that it has reached before, as it waits for a broker."""

from __future__ import annotations

import logging
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from typing import Any

from odradek.network.client.long_waits import LongWaits
from odradek.schemas.registry.client import HttpRegistry, Registry, open_registry
from odradek.schemas.registry.patience import Patience
from odradek.spark_jobs.connector.patches.interrupts import raise_if_stopped
from odradek.spark_jobs.workers.contact import Contact
from odradek.timer.clock import SystemClock

logger = logging.getLogger("spark_jobs.schemas.outages")

OUTAGE_TIMEOUT_MS = 120_000
_waits = LongWaits(SystemClock(), logger.warning)


@dataclass
class _OnceReached(Patience):
    url: str
    timeout_ms: int
    has_driver_reached: bool = False

    def __reduce__(self) -> tuple[Any, ...]:
        return _OnceReached, (self.url, self.timeout_ms, self._is_reached())

    def limit_ms(self) -> int:
        return self.timeout_ms if self._is_reached() else 0

    def attempt(self, name: str) -> AbstractContextManager[None]:
        return _waits.on(name)

    def before_retry(self) -> None:
        raise_if_stopped()

    def responded(self, name: str) -> None:
        _waits.responded(name)
        Contact(self.url).set()

    def _is_reached(self) -> bool:
        return self.has_driver_reached or Contact(self.url).is_set()


def open_for_query(place: str, *, outage_timeout_ms: int = OUTAGE_TIMEOUT_MS, **client: Any) -> Registry:
    """Open a registry that waits up to `outage_timeout_ms` for a server that it has reached before.

    The other arguments are those of `open_registry`. Raises RegistryError and ValueError.
    """
    if not isinstance(outage_timeout_ms, int) or outage_timeout_ms < 0:
        raise ValueError(f"outage_timeout_ms is {outage_timeout_ms!r}; expected a whole number, 0 or more")
    found = open_registry(place, **client)
    return replace(found, patience=_OnceReached(place, outage_timeout_ms)) if isinstance(found, HttpRegistry) else found
