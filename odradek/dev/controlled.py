"""A cluster that a program steers: started, asked and ended over the connection of `odradek.dev.control`."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import click

from odradek.broker.config.honoured import unknown_keys
from odradek.client.errors import CommandError
from odradek.dev import _events, topics
from odradek.dev._faults.chaos import draw
from odradek.dev._faults.rules import Rule
from odradek.dev.control import FIRST_CONNECTION_MS, ControlServer
from odradek.dev.stop_request import StopRequest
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
        self._tell = tell
        self._failure: str | None = None
        self._deadline_ms = clock.monotonic_ms() + FIRST_CONNECTION_MS

    def run(self) -> None:
        """Print where it listens, start the cluster, serve."""
        click.echo(json.dumps({"port": self._server.port}))
        try:
            self._start()
            while self._is_wanted(_LOOK_MS):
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
        except (CommandError, OSError) as error:
            self._fail(str(error))

    def _look(self) -> None:
        try:
            self._supervisor.look()
        except CommandError as error:
            self._fail(str(error))

    def _fail(self, reason: str) -> None:
        """Every request is answered with the reason from here on, until the clients have gone."""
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
        try:
            return {"ok": self._do(request)}
        except CommandError as error:
            return {"error": str(error)}
        except Exception as error:  # one test's wrong argument must not end the cluster of all
            return {"error": f"{type(error).__name__}: {error}"}

    def _do(self, request: dict[str, Any]) -> Any:
        supervisor = self._supervisor
        match request["do"]:
            case "describe":
                return self._describe()
            case "create_topic":
                return topics.create_topic(
                    supervisor.cluster,
                    self._clock,
                    request["name"],
                    request["partitions"],
                    request["replication_factor"],
                    request["config"],
                )
            case "delete_topic":
                return topics.delete_topic(supervisor.cluster, self._clock, request["name"])
            case "reset":
                from odradek.dev._reset import reset

                return reset(supervisor.cluster, supervisor.security, self._clock, supervisor.registry)
            case "start_registry":
                return supervisor.start_registry().description()
            case "kill":
                return supervisor.kill(request["broker"])
            case "pause":
                return supervisor.pause(request["broker"])
            case "resume":
                return supervisor.resume(request["broker"])
            case "restart":
                return supervisor.restart(request["broker"])
            case "stop_broker":
                return supervisor._stop_broker(request["broker"])
            case "start_broker":
                return supervisor._revive(request["broker"])
            case "stop_registry":
                return None if supervisor.registry is None else supervisor.registry.stop()
            case "leader" | "move_leader" | "coordinator" | "rebalance" | "fence" as event:
                return getattr(_events, event)(supervisor.cluster, self._clock, *request["arguments"])
            case "inject":
                try:
                    return self._add(Rule(**request["rule"]).checked(len(self._plan.ports)))
                except CommandError as error:
                    return {"refused": str(error)}
            case "chaos":
                return [self._add(rule) for rule in draw(request["seed"])]
            case "hits":
                return sum(rule.hits for rule in supervisor._faults.rules() if rule.id == request["id"])
            case "remove_fault":
                return sum(rule.hits for rule in supervisor._faults.remove([request["id"]]))
            case "release":
                return [each._ask("release", request["id"]) for each in supervisor.cluster.brokers if each.is_active]
            case other:
                raise CommandError(f"unknown request {other!r} to the dev cluster's supervisor")

    def _add(self, rule: Rule) -> dict[str, Any]:
        return {"id": self._supervisor._faults.add(rule).id, "text": str(rule), "delay": rule.delay}

    def _describe(self) -> dict[str, Any]:
        """What the cluster is; answered once it serves."""
        cluster = self._supervisor.cluster
        return {
            "bootstrap": cluster.bootstrap,
            "zookeeper": self._supervisor.zookeeper_connect,
            "directory": str(self._plan.directory),
            "logs": [str(broker.log_file) for broker in cluster.brokers],
            "clients": self._clients(),
            "own_client": self._own_client(),
            "containers": self._plan.containers.bootstrap if self._plan.containers else "",
            "has_registry": self._supervisor.registry is not None,
            "warnings": list(unknown_keys(self._plan.settings)),
            "running": [broker.broker_id for broker in cluster.brokers if broker.is_running],
        }

    def _own_client(self) -> dict[str, str]:
        """The settings with which `Cluster.produce` and `consume` connect."""
        bootstrap, security = self._supervisor.cluster.bootstrap, self._supervisor.security
        if security is None:
            return {"bootstrap.servers": bootstrap}
        return security.access(security.brokers_user, bootstrap).java()

    def _clients(self) -> dict[str, dict[str, str]]:
        """What each user configures a client of librdkafka with; the first may do everything."""
        bootstrap, security = self._supervisor.cluster.bootstrap, self._supervisor.security
        if security is None:
            return {"": {"bootstrap.servers": bootstrap}}
        found = {name: security.access(name, bootstrap).librdkafka() for name in security.names}
        return found if security.has_users else {"": found[security.names[0]]}
