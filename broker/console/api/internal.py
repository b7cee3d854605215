"""The topics that hold the cluster's own state."""

from __future__ import annotations

from odradek.broker.console.question import cluster_refused
from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC

LOSSES = {
    OFFSETS_TOPIC: "Every consumer group loses its committed offsets.",
    TRANSACTION_TOPIC: "The state of every transaction is lost, and open ones block their partitions.",
    SHARE_TOPIC: "Every share group loses its delivery state.",
    "_schemas": "The schema registry loses every schema, and records that were written with one cannot be decoded.",
}
"""What goes with the records of each. Brokers do not report the registry's topic as internal."""


def refuse_internal(topic: str, action: str) -> None:
    """Raises `Problem` for an internal topic."""
    if topic in LOSSES:
        raise cluster_refused(f"{topic} is an internal topic, which the console does not {action}.")
