"""Labels as the Prometheus JMX exporter derives them from the tags of Kafka's MBeans."""

from __future__ import annotations

import re

from odradek.broker.monitoring.metrics import MetricName
from odradek.controller.zk.znodes.paths import desanitize

Tags = tuple[tuple[str, str], ...]

_QUOTA_TYPES = frozenset({"Produce", "Fetch", "Request", "ControllerMutation"})
_UNQUOTED = re.compile(r"[\w\-%. \t]*", re.ASCII)
_JMX_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "*": "\\*", "?": "\\?", "\n": "\\n"})


def quota_labels(key: MetricName) -> Tags | None:
    """The labels of a client's `kafka_server_quota_*` series; None for any other metric.

    As in Kafka, the user stays URL-encoded, the client id does not, and an empty tag is left out.
    """
    if key.group != "kafka.server" or key.type not in _QUOTA_TYPES:
        return None
    tags = dict(key.tags)
    labels = (("user", tags.get("user", "")), ("clientId", desanitize(tags.get("client-id", ""))))
    present = tuple((label, _jmx_value(value)) for label, value in labels if value)
    return (("resource", key.type), *present) if present else None


def exporter_labels(key: MetricName) -> Tags:
    """The labels of a metric with `odradek.metrics.format=jmx-exporter`."""
    tags = tuple((tag, _jmx_value(value)) for tag, value in key.tags)
    if key.type != "FetcherStats":
        return tags
    # The rule for meters expects two tags, so the first of these three becomes part of the second one's name.
    (first, fetcher), (second, host), port = tags
    return (f"{first}_{fetcher}_{second}", host), port


def _jmx_value(value: str) -> str:
    """Kafka quotes a value that an object name cannot hold, and the exporter keeps the quotes."""
    return value if _UNQUOTED.fullmatch(value) else f'"{value.translate(_JMX_ESCAPES)}"'
