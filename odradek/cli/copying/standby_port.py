"""The HTTP port of a following `odradek migrate`, with its metrics and health checks."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING

import click

from odradek.broker.monitoring.http.health import Health
from odradek.broker.monitoring.http.messages import HttpRequest, HttpResponse
from odradek.cli.connection.client import F
from odradek.cli.terminal.output import note
from odradek.client.errors import CommandError
from odradek.copying.migration.standby import DEFINITIONS, POSITIONS, RECORDS, Status
from odradek.reporting.plurals import first_few
from odradek.timer.clock import Clock

if TYPE_CHECKING:
    from prometheus_client import Metric

_PARTS = (RECORDS, POSITIONS, DEFINITIONS)
_OLDEST_READY_S = 120
_PASSWORD_OPTION = "--http-password-file"
_LOOPBACK = "127.0.0.1"


def port_options(function: F) -> F:
    """Adds `http_port`, `http_host` and `http_password_file`."""
    port = click.option(
        "--http-port",
        type=click.IntRange(0, 65535),
        metavar="PORT",
        help="While following, serve /metrics, /health/live and /health/ready; 0 selects a free port.",
    )
    host = click.option(
        "--http-host",
        metavar="HOST",
        help=f"Address of that port, which has no TLS. With another than {_LOOPBACK}, also give {_PASSWORD_OPTION}.",
    )
    password = click.option(
        _PASSWORD_OPTION, metavar="FILE", help="File with the password that other machines must send, with HTTP Basic."
    )
    return port(host(password(function)))


class Watch:
    """Shows a standby's status to the thread of the HTTP server."""

    def __init__(self, clock: Clock, named: Callable[[str], str] = str) -> None:
        """`named` adds the names of the clusters to a problem."""
        self._clock, self._named = clock, named
        self.status: Callable[[], Status] = lambda: Status({}, {}, {}, {}, (), {})
        """To be replaced once the first plan has been taken up."""

    def health(self) -> Health:
        """Ready means that a failover would find all topics, and lose little."""
        checks = {part: partial(self._problem_of, part) for part in _PARTS}
        health = Health(names=[*checks, "topics"])
        for name, check in checks.items():
            health.add(name, check)
        health.add("topics", self._problem_of_topics)
        health.add_warning("a switch would lack", lambda: "; ".join(self.status().lacks.values()) or None)
        return health

    def collect(self) -> Iterator[Metric]:
        from prometheus_client.metrics_core import GaugeMetricFamily

        status = self.status()
        ages = {part: self._age_s(status, part) for part in _PARTS}
        families: list[tuple[str, str, str, Mapping[str, float]]] = [
            ("age_seconds", "Time since the last complete round began; +Inf before the first.", "part", ages),
            ("lag_offsets", "Offsets that the copy lacked when the source was last read.", "topic", status.lags),
            ("topic_failed", "1 for a topic that is not being copied.", "topic", dict.fromkeys(status.failures, 1)),
            ("topic_stale", "1 for a failed topic that was created again.", "topic", dict.fromkeys(status.stale, 1)),
            ("topic_afresh", "1 for a topic being copied from its start.", "topic", dict.fromkeys(status.afresh, 1)),
            ("lacks", "1 for each kind of thing that a switch would lack.", "what", dict.fromkeys(status.lacks, 1)),
        ]
        for name, meaning, label, values in families:
            family = GaugeMetricFamily(f"odradek_standby_{name}", meaning, labels=[label])
            for key, value in sorted(values.items()):
                family.add_metric([key], value)
            yield family

    def _age_s(self, status: Status, part: str) -> float:
        return max(0, self._clock.wall_ms() - status.complete_ms.get(part, -math.inf)) / 1000

    def _problem_of(self, part: str) -> str | None:
        age_s = self._age_s(status := self.status(), part)
        if part in status.problems:
            return self._named(status.problems[part])
        if math.isinf(age_s):
            return "no round is complete yet"
        return f"the last complete round began {age_s:.0f} s ago" if age_s > _OLDEST_READY_S else None

    def _problem_of_topics(self) -> str | None:
        status = self.status()
        reasons = dict.fromkeys(status.afresh, "it is being copied from its start") | dict(status.failures)
        listed = [f"topic {name}: {reason}" for name, reason in sorted(reasons.items())]
        return self._named(first_few(listed, separator="; ")) if listed else None


@contextmanager
def serving(watch: Watch, port: int, host: str | None, password_file: str | None) -> Iterator[None]:
    """Serve during the block, under the rules of a broker's port. Raises CommandError."""
    from prometheus_client import generate_latest

    from odradek.broker.config.keys.definition import ConfigError
    from odradek.broker.monitoring.http.exposition import CONTENT_TYPE
    from odradek.broker.monitoring.http.login import Login
    from odradek.broker.monitoring.http.process import process_page
    from odradek.broker.monitoring.http.server import HttpServer

    async def metrics(_request: HttpRequest) -> HttpResponse:
        return HttpResponse(HTTPStatus.OK, CONTENT_TYPE, generate_latest(watch) + process_page())

    host = host or _LOOPBACK
    try:
        server = HttpServer(host, port, Login(password_file, _PASSWORD_OPTION).routes(metrics, watch.health()))
        server.start()
    except ConfigError as error:
        raise CommandError(str(error), exit_code=2) from None
    except (OSError, UnicodeError) as error:
        raise CommandError(f"--http-port: cannot listen on {host}:{port}: {error}") from None
    try:
        note(f"Serving metrics and health checks on {host}, port {server.port}.")
        yield
    finally:
        server.shutdown()
