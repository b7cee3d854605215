"""The one feature that a cluster can finalize, and the features of Apache Kafka that it stands for.

Only `kafka4` is stored in `/feature`. Apache Kafka 3.9 and older releases of Odradek stop when they find a finalized
feature that they do not know, so none of them reads data that was written with it.
"""

from __future__ import annotations

from collections.abc import Mapping

KAFKA4 = "kafka4"

IMPLIED: Mapping[str, int] = {"group.version": 1, "share.version": 2, "transaction.version": 2}
"""The levels that clients are shown while `kafka4` is finalized."""
