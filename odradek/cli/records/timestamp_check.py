"""Finds timestamps that are probably mistaken, or that a topic would not keep."""

from __future__ import annotations

import contextlib
from datetime import UTC, datetime
from functools import cached_property

from odradek.client.admin.configs import DEFAULT_CONFIG, TOPIC_RESOURCE, describe_configs
from odradek.client.admin.origins import is_odradek
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError

_UNITS = (("seconds", 10**8, 10**11), ("microseconds", 10**14, 10**17), ("nanoseconds", 10**17, 2**63))
"""Each range begins in 1973 in its own unit. In milliseconds, it ends before 1974 or begins after the year 5000."""
_KEYS = ["retention.ms", "cleanup.policy", "message.timestamp.type"]
_TIMEOUT_MS = 3_000


class TimestampCheck:
    """Judges the timestamps of the records for one topic. The topic's configs are read when first needed."""

    def __init__(self, client: ClusterClient, topic: str) -> None:
        self._client = client
        self._topic = topic

    def doubt(self, timestamp: int, now_ms: int) -> str | None:
        """The text that completes "the timestamp N ...", or None if the timestamp is plausible."""
        unit = next((name for name, low, high in _UNITS if low <= timestamp < high), None)
        is_expired = 0 <= timestamp < now_ms and self._retention_ms is not None
        is_expired = is_expired and now_ms - timestamp > (self._retention_ms or 0)
        reasons = [] if unit is None else [f"looks like {unit}, but is read as milliseconds since 1970"]
        if is_expired:
            reasons.append(
                f"is {datetime.fromtimestamp(timestamp // 1000, UTC):%Y-%m-%dT%H:%M:%SZ}, which is past the retention "
                f"of topic {self._topic} (retention.ms={self._retention_ms}), so the next retention check may delete "
                "the record"
            )
        return "; it ".join(reasons) or None

    @property
    def are_replaced(self) -> bool:
        """Whether the topic is known to store the time of the append instead."""
        return self._configs.get("message.timestamp.type") == "LogAppendTime"

    @property
    def may_be_compacted(self) -> bool:
        """Whether the topic is compacted, or its configs cannot be read."""
        return "compact" in self._configs.get("cleanup.policy", "compact")

    @cached_property
    def _retention_ms(self) -> int | None:
        """The topic's retention time, if records expire by their own timestamps.

        It is None if they do not, or if the configs may not or cannot be read.
        """
        retention, policy = (self._configs.get(key, "") for key in ("retention.ms", "cleanup.policy"))
        return int(retention) if retention.isdecimal() and "delete" in policy and not self.are_replaced else None

    @cached_property
    def _configs(self) -> dict[str, str]:
        with contextlib.suppress(OSError, ApiError):
            (result,) = describe_configs(self._client, TOPIC_RESOURCE, [self._topic], _KEYS, _TIMEOUT_MS)
            found = {each.name: each.value for each in result.configs if each.value is not None}
            is_default = any((it.name, it.config_source) == ("retention.ms", DEFAULT_CONFIG) for it in result.configs)
            if is_default and is_odradek(self._client):  # unlike Kafka's, its default also counts from the last write
                found.pop("retention.ms", None)
            return found
        return {}
