"""The features that a cluster can finalize, and the features of Apache Kafka that `kafka4` stands for.

Only `FEATURES` are stored in `/feature`. Apache Kafka 3.9 and older releases of Odradek stop when they find a finalized
feature that they do not know, so none of them reads data that was written with it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

KAFKA4 = "kafka4"
TIERED_STORAGE = "tiered-storage"
FEATURES = (KAFKA4, TIERED_STORAGE)

IMPLIED: Mapping[str, int] = {"group.version": 1, "share.version": 2, "transaction.version": 2}
"""The levels that clients are shown while `kafka4` is finalized."""


def lacking_message(brokers: Sequence[int], feature: str = KAFKA4) -> str:
    """Why the feature cannot be enabled while these brokers are registered."""
    reason = "They run Apache Kafka or an older Odradek; upgrade them first."
    if feature == TIERED_STORAGE:
        reason = (
            "Restart them with remote.log.storage.system.enable=true and odradek.remote.store. Brokers that run Apache "
            "Kafka or an older Odradek must be upgraded first."
        )
    listed = ", ".join(map(str, brokers))
    return f"{feature} cannot be enabled, because these brokers do not support it: {listed}. {reason}"
