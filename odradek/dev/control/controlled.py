"""A cluster that a program steers: started, asked and ended over the connection of `odradek.dev.control.protocol`."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import click

from odradek.client.errors import CommandError
from odradek.dev.children.stop_request import StopRequest
from odradek.dev.children.template.owner import TEMPLATE
from odradek.dev.control.protocol import FIRST_CONNECTION_MS, ControlServer
from odradek.dev.control.steering import Steering
from odradek.dev.discovery.channel import publish
from odradek.dev.supervisor import Plan, Supervisor
from odradek.timer.clock import Clock

# So often the processes are looked at while nobody asks for anything.
_LOOK_MS = 250


class ControlledCluster:
    """Runs until its last client has gone, or a signal asks for the end."""

    def __init__(self, plan: Plan, clock: Clock, token: str, tell: Callable[[str], None]) -> None:
        self._plan = plan
        self._clock = clock
        self._stop = StopRequest()
        self._server = ControlServer(token, self._stop.selector)
        self._supervisor = Supervisor(plan, clock, tell, selector=self._stop.selector)
        self._steering = Steering(self._supervisor, plan, clock)
        self._token = token
        self._tell = tell
        self._failure: str | None = None
        self._deadline_ms = clock.monotonic_ms() + FIRST_CONNECTION_MS

    def run(self) -> None:
        """Print where it listens, start the cluster, serve."""
        TEMPLATE.adopt()
        click.echo(json.dumps({"port": self._server.port}))
        try:
            self._start()
            wait_ms = 0  # requests have come during the start
            while self._is_wanted(wait_ms):
                wait_ms = _LOOK_MS
                self._server.answer_all(self._answer)
                if self._failure is None:
                    self._look()
        finally:
            # Its owners have gone without a word: nobody needs what it holds any more.
            self._supervisor.stop(at_once=not self._plan.keeps_data)
            self._server.close()

    def _start(self) -> None:
        try:
            self._supervisor.start(lambda: self._is_wanted(0))
            publish(self._plan.directory, self._server.port, self._token)
        except (CommandError, OSError) as error:
            self._fail(str(error))

    def _look(self) -> None:
        try:
            self._supervisor.look()
        except CommandError as error:
            self._fail(str(error))

    def _fail(self, reason: str) -> None:
        """Mark the cluster as failed.

        Every request is answered with the reason from here on, until the clients have gone.
        """
        self._failure = reason
        self._tell(reason)
        if self._supervisor.registry is not None:
            self._supervisor.registry.close()

    def _is_wanted(self, wait_ms: float) -> bool:
        self._server.serve(self._stop.wait(wait_ms))
        if self._stop.is_set:
            return False
        if self._server.had_client:
            return self._server.has_client
        return self._clock.monotonic_ms() < self._deadline_ms

    def _answer(self, request: dict[str, Any], leave: Callable[[], None]) -> dict[str, Any]:
        if request.get("do") == "leave":
            leave()
            return {"ok": not self._server.has_client}
        if self._failure is not None:
            return {"error": self._failure}
        return self._steering.answer(request)
