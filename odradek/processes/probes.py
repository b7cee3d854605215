"""The machine's HTTP port. The first process serves it, and the supervisor answers the probes while that is away."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.http.health import Health
from odradek.network.addresses import create_server, listen_on
from odradek.processes.settings import HTTP_PORT

if TYPE_CHECKING:
    from odradek.broker.monitoring.http.server import HttpServer


class Probes:
    """Holds the listening socket, so that no probe is refused between two runs of the first process."""

    def __init__(self, config: KafkaConfig) -> None:
        """Raises `OSError`."""
        self.listener = listen_on(config.get_str("odradek.http.host"), config.get_int(HTTP_PORT), create_server)
        self.listener.setblocking(False)  # all copies share the mode, and `dup` sets it again
        self._server: HttpServer | None = None
        self.stuck: str | None = None
        """Why the machine is not live. It is lock-free: only the main thread replaces it."""
        self.stand_in()

    def stand_in(self) -> None:
        """Have the supervisor answer the probes from now on, and report the machine as not ready."""
        # Only a machine that serves HTTP loads its parser.
        from odradek.broker.monitoring.http.server import HttpServer

        if self._server is None:
            health = Health(lambda: self.stuck)
            self._server = HttpServer("", 0, {"/health/live": health.live, "/health/ready": health.ready})
            self._server.start(self.listener.dup())

    def stand_down(self) -> None:
        if self._server is not None:
            self._server.shutdown()
            self._server = None

    def close(self) -> None:
        self.stand_down()
        self.listener.close()
