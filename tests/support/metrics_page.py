"""`docs/reference/metrics.md`: every MBean of Apache Kafka and its series here, or why there is none."""

from __future__ import annotations

import re
from collections.abc import Iterable

from tests.support.mbeans import MBean
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "reference" / "metrics.md"
_CLIENT = "specific to the Java network client"
_QUOTAS = "throttling uses no queue, and exempt time is not counted"
# The first pattern that matches the name of a series says why there is none.
REASONS: tuple[tuple[str, str], ...] = (
    (r"kafka_kafka_log4jcontroller_.*", "use the BROKER_LOGGER config resource for log levels"),
    (r"kafka_server_(alter_partition|forwarding|replica_fetcher)_metrics_.*", _CLIENT),
    (r"kafka_server_(addpartitionsmanager|controller|txn_marker)_channel_metrics_.*", _CLIENT),
    (r"kafka_server_(fetch|produce|request|controllermutation)_(queue_size|exempt_request_time)", _QUOTAS),
    (r"kafka_server_socket_server_metrics_.*(authentication|reauth).*", "only totals are counted"),
    (r"kafka_server_socket_server_metrics_.*", "specific to Kafka's network selector"),
    (r"kafka_server_kafka_metrics_count_count", "there is one registry; see `yammer-metrics-count`"),
    (r"kafka_server_app_info_(commit_?id|starttimems)", "not numeric, or the same as `start-time-ms`"),
    (
        r"kafka_server_sessionexpirelistener_sessionstate",
        "the state is not numeric; see the ZooKeeper check of `/health/ready`",
    ),
    (r"kafka_server_delayedoperationpurgatory_.*", "there are no purgatories for ACLs or remote logs"),
)


def reason_for_none(series: str) -> str | None:
    """Why a broker here has no such series; None where it has to have it."""
    return next((reason for pattern, reason in REASONS if re.fullmatch(pattern, series)), None)


def metrics_page(mbeans: Iterable[MBean], page: str) -> str:
    """The text of the document."""
    shown = set(re.findall(r"^([a-z_0-9]+)[ {]", page, re.MULTILINE))
    rows: dict[str, dict[str, None]] = {}
    for bean in mbeans:
        cells = rows.setdefault(re.sub(",name=[^,]*", "", bean.pattern), {})
        for (name, _), _ in bean.samples():
            cells[f"`{name}`" if name in shown else f"none: {reason_for_none(name)}"] = None
    table = "".join(f"| `{pattern}` | {', '.join(sorted(rows[pattern]))} |\n" for pattern in sorted(rows))
    return _HEAD + table + _from("Share groups")


def share_section() -> str:
    """tests/contract/test_share_metrics.py compares this part of the page with a broker."""
    return _from("Share groups").removesuffix(further_section())


def further_section() -> str:
    """tests/contract/test_dashboards.py scrapes each series of this part."""
    return _from("Further series")


def _from(heading: str) -> str:
    """The end of the page, which is not generated."""
    return "".join(PAGE.read_text(encoding="utf-8").partition(f"\n## {heading}\n")[1:])


_HEAD = """\
# Metrics

The series that a broker [serves at `/metrics`](../monitoring/metrics.md): Kafka's, those of
[share groups](#share-groups), and [more](#further-series). Histograms are summaries with a `_sum`
and the quantiles 0.5, 0.75, 0.95, 0.98, 0.99 and 0.999.

The table maps the MBeans that Apache Kafka 3.9.1 registers in ZooKeeper mode under a small load to Odradek's series,
whose names follow from the MBean's `name` by [the exporter's rules](#exporter-rules).
`tests/contract/test_metrics.py` generates it from both brokers.

| MBean | Series |
|---|---|
"""
