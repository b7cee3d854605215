"""The image's health check. The broker writes its readiness to a private file, so the check needs no credentials and
no port of its own. docker/healthcheck.sh applies the same rules to that file without starting Python."""

from __future__ import annotations

import json
import os
from pathlib import Path

from odradek.container.layout import Layout
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection import Connection
from odradek.network.client.security import client_security
from odradek.network.inputs.text_files import PROPERTIES, read_text
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.platform.private_files import write_private
from odradek.timer.clock import Clock, SystemClock

MAX_AGE_MS = 15_000
_TIMEOUT_MS = 5_000
_LOGIN = "/security/broker.properties"
"""How brokers log in, in docker-compose.secure.yml."""


def report(path: Path, clock: Clock, problem: str | None, plaintext: tuple[str, int] | None = None) -> None:
    """Write the broker's readiness for the health check. `plaintext` is a listener's address that anyone may use."""
    # healthcheck.sh matches these keys in this order, and has no monotonic clock.
    times = {"at": clock.monotonic_ms(), "wall_s": clock.wall_ms() // 1000}
    write_private(path, json.dumps({**times, "problem": problem, "plaintext": plaintext}).encode())


def problem(layout: Layout, clock: Clock) -> str | None:
    """Why the container is not healthy; None if it is."""
    try:
        if not layout.status.exists():
            return _ask_for_metadata(layout, clock)
        status = json.loads(layout.status.read_bytes())
        if status["problem"] is not None:
            return str(status["problem"])
        if not 0 <= clock.monotonic_ms() - status["at"] <= MAX_AGE_MS:
            return f"the broker has not updated its health status for {MAX_AGE_MS // 1000} s"
        if status["plaintext"] is not None:
            host, port = status["plaintext"]
            with Connection(host, port, "healthcheck", clock) as connection:
                connection.call(ApiVersionsRequest(), 0, _TIMEOUT_MS)
    except OSError as error:
        return f"the broker does not respond: {error}"
    return None


def _ask_for_metadata(layout: Layout, clock: Clock) -> str | None:
    """Check the broker by a Metadata request, and return its problem or None.

    This is for a broker that the service's own `command` started, and that writes no status.
    """
    settings = parse_properties(read_text(layout.effective, PROPERTIES)) if layout.effective.exists() else {}
    port = settings.get("listeners", ":9092").partition(",")[0].rpartition(":")[2].strip()
    login = layout.path(_LOGIN)
    wrap = client_security(parse_properties(read_text(login, PROPERTIES)), clock) if login.exists() else None
    with ClusterClient(f"127.0.0.1:{port}", "healthcheck", clock, request_timeout_ms=_TIMEOUT_MS, wrap=wrap) as client:
        seen = client.metadata([], _TIMEOUT_MS)
    if seen.controller_id < 0:
        return "the broker does not know of an active controller"
    broker_id = settings.get("broker.id", "").strip()
    if broker_id.isdecimal() and "zookeeper.connect" in settings and int(broker_id) not in seen.brokers:
        return f"the broker is missing from its own metadata, which lists brokers {sorted(seen.brokers)}"
    return None


def main() -> int:
    """Exit status 0 when healthy; otherwise one line says why not."""
    found = problem(Layout.of(os.environ), SystemClock())
    if found is not None:
        print(found)
    return int(found is not None)
