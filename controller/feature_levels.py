"""The one feature that a cluster can finalize, and the features of Apache Kafka that it stands for.

Only `kafka4` is stored in `/feature`. Apache Kafka 3.9 and older releases of Odradek stop when they find a finalized
feature that they do not know, so none of them reads data that was written with it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

KAFKA4 = "kafka4"

IMPLIED: Mapping[str, int] = {"group.version": 1, "share.version": 2, "transaction.version": 2}
"""The levels that clients are shown while `kafka4` is finalized."""


def lacking_message(brokers: Sequence[int]) -> str:
    """Why the feature cannot be enabled while these brokers are registered."""
    return (
        f"{KAFKA4} cannot be enabled, because these brokers do not support it: {', '.join(map(str, brokers))}. "
        "They run Apache Kafka, an older Odradek, or an inter.broker.protocol.version below 3.9; upgrade them first."
    )
