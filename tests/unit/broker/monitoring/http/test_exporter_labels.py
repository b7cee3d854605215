"""The two formats of `/metrics`. tests/contract/test_dashboards.py compares them with the JMX exporter itself."""

import pytest

from odradek.broker.monitoring.http.exposition import Exposition
from odradek.broker.monitoring.metrics import MetricsRegistry
from tests.unit.broker.monitoring.http.test_exposition import page


def shown(metrics, as_exporter):
    lines = page(Exposition(metrics, as_exporter=as_exporter)).splitlines()
    return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if line.startswith("kafka_")}


def test_the_formats_differ_only_where_documented():
    metrics = MetricsRegistry()
    metrics.histogram("kafka.log", "Stats", "TimeMs").update(4, 3)
    metrics.meter("kafka.utils", "Throttler", "io").mark(2)
    metrics.meter("kafka.server", "group-coordinator-metrics", "offset-commit").mark()
    metrics.gauge("kafka.log", "LogManager", "Offline", lambda: 1, logDirectory="/data")
    metrics.meter("kafka.server", "FetcherStats", "BytesPerSec", clientId="T-0", brokerHost="h", brokerPort="1").mark(5)
    default, exporter = shown(metrics, False).items(), shown(metrics, True).items()
    assert dict(default - exporter) == {
        'kafka_log_stats_timems{quantile="0.5"}': 4,
        'kafka_log_logmanager_offline{logDirectory="/data"}': 1,
        'kafka_server_fetcherstats_bytes_total{clientId="T-0",brokerHost="h",brokerPort="1"}': 5,
    }
    assert dict(exporter - default) == {
        'kafka_log_stats_timems{quantile="0.50"}': 4,
        "kafka_log_stats_timems_count_total": 3,
        "kafka_utils_throttler_io_count_total": 2,
        r'kafka_log_logmanager_offline{logDirectory="\"/data\""}': 1,
        'kafka_server_fetcherstats_bytes_total{clientId_T_0_brokerHost="h",brokerPort="1"}': 5,
    }


@pytest.mark.parametrize("as_exporter", [False, True])
@pytest.mark.parametrize(
    ("tags", "labels"),
    [
        ({"user": "CN%3Dann"}, 'user="CN%3Dann"'),
        ({"client_id": "my%20app"}, 'clientId="my app"'),
        ({"client_id": "a%2F%2A"}, r'clientId="\"a/\\*\""'),
        ({"user": "ann", "client_id": "app"}, 'user="ann",clientId="app"'),
        ({"user": "ann", "client_id": ""}, 'user="ann"'),
    ],
)
def test_a_quota_has_both_names(tags, labels, as_exporter):
    metrics = MetricsRegistry()
    metrics.gauge("kafka.server", "Produce", "byte-rate", lambda: 7, **tags)
    own = ",".join(f'{tag}="{value}"' for tag, value in tags.items())
    assert shown(metrics, as_exporter) == {
        f"kafka_server_produce_byte_rate{{{own}}}": 7,
        f'kafka_server_quota_byte_rate{{resource="Produce",{labels}}}': 7,
    }
