"""How a metric of the registry appears in Prometheus: names and labels as the JMX exporter's example rules for Kafka
(`kafka-2_0_0.yml`) make them of an MBean, so that dashboards made for Apache Kafka work unchanged.

| metric                        | series                                                                    |
|-------------------------------|---------------------------------------------------------------------------|
| gauge                         | `group_type_name`                                                         |
| meter or gauge `NamePerSec`   | `group_type_name_total`, a counter                                        |
| meter or gauge `NamePercent`  | `group_type_namepercent`, and `group_type_name_percent` as Strimzi has it |
| gauge `...-total`             | `group_type_name_total`, a counter                                        |
| other meters                  | `group_type_name_count`, and `_rate`, of the last minute                  |
| histogram, timer              | a summary: quantiles, `_count`, `_sum`                                    |
| histogram of a `type=*-metrics` | `group_type_name_avg`, `_max`                                           |

All in lower case, what Prometheus does not allow as `_`; the MBean's other properties are labels. What is a whole
MBean of attributes in Kafka (`type=socket-server-metrics`) has the attribute's name at the end.

A client's quota is also shown as `kafka_server_quota_name`. Where the exporter's form conflicts with the default one,
`as_exporter` selects it; docs/reference/metrics.md lists the differences.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from odradek.broker.monitoring.metrics import Histogram, Meter, Metric, MetricName, Part
from odradek.controller.zk.znodes.paths import desanitize

QUANTILES = (0.5, 0.75, 0.95, 0.98, 0.99, 0.999)
_EXPORTER_MEDIAN = "0.50"
_PER_SECOND = "PerSec"
_PERCENT = "Percent"
_OF_ATTRIBUTES = "-metrics"
_NOT_IN_NAMES = re.compile("[^a-zA-Z0-9_]")
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})

Read = Callable[[], float]

Tags = tuple[tuple[str, str], ...]

_QUOTA_TYPES = frozenset({"Produce", "Fetch", "Request", "ControllerMutation"})
_UNQUOTED = re.compile(r"[\w\-%. \t]*", re.ASCII)
_JMX_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "*": "\\*", "?": "\\?", "\n": "\\n"})


class Series(NamedTuple):
    """One line of the page: `line` is all that stands before the value, `read` gives the value."""

    family: str
    kind: str
    mbean: str
    line: str
    read: Read


def series_of(key: MetricName, metric: Metric, as_exporter: bool = False) -> Iterator[Series]:
    """All series of one metric."""
    mbean = f"{key.group}:type={key.type},name={key.name}"
    labels = _labels(_exporter_labels(key) if as_exporter else key.tags)

    def one(family: str, kind: str, read: Read, suffix: str = "", more: str = "", labels: str = labels) -> Series:
        inside = ",".join(filter(None, (labels, more)))
        return Series(family, kind, mbean, f"{family}{suffix}{{{inside}}} " if inside else f"{family}{suffix} ", read)

    name = _family(key, key.name)
    if isinstance(metric, Histogram) and key.type.endswith(_OF_ATTRIBUTES):
        yield one(f"{name}_avg", "gauge", lambda: metric.mean)
        yield one(f"{name}_max", "gauge", lambda: metric.maximum if metric.count else 0)
        return
    if as_exporter and isinstance(metric, Histogram | Meter) and _has_count_rule(key):
        # The exporter calls the same count `_count` up to 0.20, and `_count_total` from 1.0.
        yield one(f"{name}_count_total", "counter", lambda: metric.count)
    if isinstance(metric, Histogram):
        quantiles = partial(metric.percentiles, QUANTILES)  # read together, they take one sort of the sample
        for place, quantile in enumerate(QUANTILES):
            label = _EXPORTER_MEDIAN if as_exporter and quantile == 0.5 else quantile
            yield one(name, "summary", Part(quantiles, place, len(QUANTILES)), more=f'quantile="{label}"')
        yield one(name, "summary", lambda: metric.count, "_count")
        yield one(name, "summary", lambda: metric.total, "_sum")
        return
    value: Read = (lambda: metric.count) if isinstance(metric, Meter) else metric
    if _PER_SECOND in key.name:
        yield one(f"{_family(key, key.name.partition(_PER_SECOND)[0])}_total", "counter", value)
    elif key.name.endswith(_PERCENT):
        share: Read = (lambda: metric.rates[0] / 1e9) if isinstance(metric, Meter) else metric
        yield one(name, "gauge", share)
        yield one(f"{_family(key, key.name.removesuffix(_PERCENT))}_percent", "gauge", share)
        if isinstance(metric, Meter):
            yield one(f"{name}_count", "untyped", value)  # nanoseconds
    elif isinstance(metric, Meter):
        yield one(f"{name}_count", "untyped", value)  # grows, but has not the ending that a counter's name needs
        yield one(f"{name}_rate", "gauge", lambda: metric.rates[0])
    else:
        yield one(name, "counter" if name.endswith("_total") else "gauge", metric)
        if (of_quota := _quota_labels(key)) is not None:
            yield one(f"kafka_server_quota_{_identifier(key.name)}", "gauge", metric, labels=_labels(of_quota))


def quoted(value: str) -> str:
    """The value of a label as it stands between quotes."""
    return value.translate(_ESCAPES)


def _labels(tags: Tags) -> str:
    return ",".join(f'{_identifier(tag)}="{quoted(value)}"' for tag, value in tags)


def _has_count_rule(key: MetricName) -> bool:
    return _PER_SECOND not in key.name and not key.type.endswith(_OF_ATTRIBUTES)


def _family(key: MetricName, name: str) -> str:
    return _identifier("_".join(filter(None, (key.group, key.type, name)))).lower()


def _identifier(text: str) -> str:
    return _NOT_IN_NAMES.sub("_", text)


def _quota_labels(key: MetricName) -> Tags | None:
    """The labels of a client's `kafka_server_quota_*` series; None for any other metric.

    As in Kafka, the user stays URL-encoded, the client id does not, and an empty tag is left out.
    """
    if key.group != "kafka.server" or key.type not in _QUOTA_TYPES:
        return None
    tags = dict(key.tags)
    labels = (("user", tags.get("user", "")), ("clientId", desanitize(tags.get("client-id", ""))))
    present = tuple((label, _jmx_value(value)) for label, value in labels if value)
    return (("resource", key.type), *present) if present else None


def _exporter_labels(key: MetricName) -> Tags:
    """The labels of a metric with `odradek.metrics.format=jmx-exporter`."""
    tags = tuple((tag, _jmx_value(value)) for tag, value in key.tags)
    if key.type != "FetcherStats":
        return tags
    # The rule for meters expects two tags, so the first of these three becomes part of the second one's name.
    (first, fetcher), (second, host), port = tags
    return (f"{first}_{fetcher}_{second}", host), port


def _jmx_value(value: str) -> str:
    """A tag's value as the JMX exporter shows it.

    Kafka quotes a value that an object name cannot hold, and the exporter keeps the quotes.
    """
    return value if _UNQUOTED.fullmatch(value) else f'"{value.translate(_JMX_ESCAPES)}"'
