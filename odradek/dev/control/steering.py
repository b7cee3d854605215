"""What a program, a command or a broker can ask of the supervisor of a running cluster."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from odradek.broker.config.honoured import unknown_keys
from odradek.client.errors import CommandError
from odradek.dev.cluster import cleanup, topics
from odradek.dev.control import events
from odradek.dev.faults.chaos import ChaosFile, Run
from odradek.dev.faults.rules import DRAWN, OWNER, REGISTRY, Rule, RuleFile
from odradek.dev.supervisor import Plan, Supervisor
from odradek.timer.clock import Clock

_WAITING_APIS = ("Fetch", "ShareFetch")


class Steering:
    """Answers the requests of `odradek.dev.control.protocol`."""

    def __init__(self, supervisor: Supervisor, plan: Plan, clock: Clock) -> None:
        self._supervisor, self._plan, self._clock = supervisor, plan, clock
        self._faults, self._chaos = RuleFile(plan.directory), ChaosFile(plan.directory)

    def answer(self, request: dict[str, Any]) -> dict[str, Any]:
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
                from odradek.dev.control.reset import reset

                reset(supervisor.cluster, supervisor.security, self._clock, supervisor.registry)
                return supervisor.apply_files()
            case "memberships":
                return [each for found in self._ask_all("memberships", request["since_ns"]) for each in found]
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
                return supervisor.stop_broker(request["broker"])
            case "start_broker":
                return supervisor.revive(request["broker"])
            case "stop_registry":
                return None if supervisor.registry is None else supervisor.registry.stop()
            case "leader" | "move_leader" | "coordinator" | "rebalance" | "remove_member" | "fence" as event:
                return getattr(events, event)(supervisor.cluster, self._clock, *request["arguments"])
            case "compact" | "apply_retention" as event:
                return getattr(cleanup, event)(supervisor.cluster, self._clock, *request["arguments"])
            case _:
                return self._do_with_faults(request)

    def _do_with_faults(self, request: dict[str, Any]) -> Any:
        match request["do"]:
            case "inject":
                return self._add(request)
            case "hits":
                return sum(rule.hits for rule in self._faults.rules() if rule.id == request["id"])
            case "remove_fault":
                return sum(rule.hits for rule in self._remove(request, [request["id"]]))
            case "clear_faults":
                return len(self._remove(request, request.get("ids")))
            case "release":
                return self._ask_all("release", request["id"])
            case "begin_chaos":
                self._chaos.begin(Run(request["seed"], request["test"], **request.get("choice", {})))
                self._ask_all("note_groups", "")
                return self._ask_all("end_waits", "Fetch")
            case "end_chaos":
                outcome = self._chaos.end()
                self._ask_all("release", DRAWN)
                return outcome
            case other:
                raise CommandError(f"unknown request {other!r} to the dev cluster's supervisor")

    def _ask_all(self, question: str, subject: str | int) -> list[Any]:
        return [broker.ask(question, subject) for broker in self._supervisor.cluster.brokers if broker.is_active]

    def _audit(self, request: dict[str, Any], action: str, rules: list[Rule]) -> None:
        """Have the first broker that responds write the audit lines. Faults also change while none does."""
        for broker in self._supervisor.cluster.brokers:
            if rules and broker.is_active:
                with suppress(OSError):
                    broker.ask("audit_faults", [request.get("by") or OWNER, action, [str(each) for each in rules]])
                    return

    def _remove(self, request: dict[str, Any], ids: list[int] | None) -> list[Rule]:
        self._audit(request, "remove", removed := self._faults.remove(ids))
        return removed

    def _add(self, request: dict[str, Any]) -> dict[str, Any]:
        try:
            rule = Rule(**request["rule"]).checked(len(self._plan.ports))
            if rule.api == REGISTRY and self._supervisor.registry is None:
                raise CommandError("the cluster has no schema registry")
            rule = self._faults.add(rule)
        except CommandError as error:
            return {"refused": str(error)}
        self._audit(request, "add", [rule])
        if rule.event:
            self._ask_all("note_groups", "")
        if rule.api in _WAITING_APIS:
            self._ask_all("end_waits", rule.api)
        return {"id": rule.id, "text": str(rule), "delay": rule.delay}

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
            "has_schemas": bool(self._plan.declaration and self._plan.declaration.subjects),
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
