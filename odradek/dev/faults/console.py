"""What the console of a development cluster can do with faults."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from odradek.broker.console.question import Question, cluster_refused, refused
from odradek.broker.security.authorization import Operation
from odradek.client.admin.permissions import may_on_cluster
from odradek.client.errors import CommandError
from odradek.dev.discovery.channel import ask_supervisor
from odradek.dev.faults.rules import OWNER
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.audit import AuditLog, Change

if TYPE_CHECKING:
    from odradek.broker.console.room import Reader

_TIMEOUT_S = 10
_MAX_DELAY_MS = 2**31


def fault_changes(directory: Path, audit: AuditLog) -> dict[str, Reader]:
    """Return the console's changes of faults, by the name under which the page posts them.

    They need `Alter` on the cluster.
    """

    def ask(client: ClusterClient, question: Question, do: str, **arguments: Any) -> Any:
        if not may_on_cluster(client, Operation.ALTER):
            refused_change = Change("add" if do == "inject" else "remove", "fault", "", "CLUSTER_AUTHORIZATION_FAILED")
            audit.record(question.asker or OWNER, [refused_change])
            raise cluster_refused("Changing faults needs Alter on the cluster.")
        try:
            return ask_supervisor(directory, do, timeout_s=_TIMEOUT_S, by=question.asker, **arguments)
        except CommandError as error:
            raise cluster_refused(str(error)) from None

    def add(client: ClusterClient, question: Question) -> Any:
        texts = ("error", "topic", "group")
        rule: dict[str, Any] = {name: question.text(name, "") or None for name in texts}
        rule |= {name: bool(question.number(name, 0, high=1)) for name in ("disconnect", "applied")}
        rule["times"] = None if question.is_null("times") else question.number("times")
        rule["delay"] = question.number("delay_ms", 0, high=_MAX_DELAY_MS) / 1000 or None
        added = ask(client, question, "inject", rule=rule | {"api": question.text("api")})
        if "refused" in added:
            raise refused(added["refused"])
        return added

    return {
        "add-fault": add,
        "clear-faults": lambda client, question: {"removed": ask(client, question, "clear_faults")},
    }
