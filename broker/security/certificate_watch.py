"""Says ahead of time that a listener's certificate ends."""

from __future__ import annotations

import logging
import threading
from functools import partial
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.broker.security.listeners import ListenerSecurity
    from odradek.reporting.metrics import Metrics
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.security.certificate_watch")

CHECK_DELAY_MS: Final = 1000
CHECK_MS: Final = 6 * 3600 * 1000
_WARN_DAYS: Final = 30
_DAY_S: Final = 86_400


class CertificateWatch:
    """The gauge `kafka.server:type=CertificateExpiry,name=SecondsLeft,listener=...` (a metric of Odradek's own), and a
    warning at the start and at each check within the last 30 days."""

    def __init__(self, security: ListenerSecurity, clock: Clock, metrics: Metrics) -> None:
        self._security = security
        self._clock = clock
        self._metrics = metrics
        self._gauges: set[str] = set()
        self._checking = threading.Lock()

    def check(self) -> None:
        """Check the listeners' certificates. Call it periodically, and when listeners may have come or gone."""
        with self._checking:
            self._check(list(self._security.tls))

    def _check(self, listeners: list[str]) -> None:
        for name in self._gauges.difference(listeners):
            self._gauges.remove(name)
            self._metrics.remove("kafka.server", "CertificateExpiry", "SecondsLeft", listener=name)
        for name in set(listeners) - self._gauges:
            self._gauges.add(name)
            left = partial(self._seconds_left, name)
            self._metrics.gauge("kafka.server", "CertificateExpiry", "SecondsLeft", left, listener=name)
        for name in listeners:
            days = self._seconds_left(name) / _DAY_S
            if days < 0:
                logger.error("the certificate of listener %s has expired: clients that verify it cannot connect", name)
            elif days < _WARN_DAYS:
                logger.warning("the certificate of listener %s expires in %.1f days", name, days)

    def _seconds_left(self, name: str) -> float:
        listener = self._security.tls.get(name)
        return 0.0 if listener is None else listener.seconds_left(self._clock.wall_ms() / 1000)
