"""Which settings a restored topic gets, and which prefixes count as schema ids."""

from types import SimpleNamespace

import pytest

from odradek.spark_jobs.jobs.backup.schema_ids import MAX_DOUBTFUL, MAX_SURE, Tally, likely_ids
from odradek.spark_jobs.jobs.backup.settings import Extent, archived_settings, left_out

NOW = 10_000
EXTENT = Extent(oldest_ms=NOW - 500, largest_bytes=100, partition_bytes=800)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"retention.ms": "501", "retention.bytes": "801", "min.insync.replicas": "2", "segment.ms": "1"}, []),
        ({"retention.ms": "-1", "retention.bytes": "-1"}, []),
        ({"retention.ms": "500", "retention.bytes": "0"}, ["retention.bytes", "retention.ms"]),
        ({"retention.ms": "1", "cleanup.policy": "compact"}, []),
        ({"retention.ms": "1", "cleanup.policy": "compact,delete"}, ["retention.ms"]),
        ({"min.insync.replicas": "3"}, ["min.insync.replicas"]),
        (
            {"remote.storage.enable": "true", "local.retention.ms": "999"},
            ["local.retention.ms", "remote.storage.enable"],
        ),
        ({"leader.replication.throttled.replicas": "0:7"}, ["leader.replication.throttled.replicas"]),
    ],
)
def test_settings_that_are_left_out(settings, expected):
    assert sorted(left_out(settings, EXTENT, 2, NOW)) == expected


def test_an_empty_topic_gets_any_retention():
    assert left_out({"retention.ms": "1"}, None, 1, NOW) == {}


def test_a_policy_of_the_brokers_is_archived():
    sources = {"segment.ms": 1, "cleanup.policy": 4, "segment.bytes": 4, "retention.ms": 5}
    configs = [SimpleNamespace(name=name, value="x", config_source=source) for name, source in sources.items()]
    assert list(archived_settings(configs)) == ["segment.ms", "cleanup.policy"]


def prefix(number):
    return f"{number:010X}"


def test_ids_are_sure_where_most_records_have_one():
    framed = [Tally(prefix(1), 9, 9), Tally(prefix(2), 1, 0)]
    assert likely_ids([*framed, Tally(None, 8, 0)]) == {prefix(1): True, prefix(2): True}
    assert likely_ids([*framed, Tally(None, 9, 0)]) == {prefix(1): False, prefix(2): False}
    assert likely_ids([Tally(prefix(0), 9, 9)]) == {}


def test_binary_data_with_many_prefixes_costs_few_lookups():
    found = likely_ids(Tally(prefix(number + 1), 1, 1) for number in range(MAX_SURE + 1))
    assert list(found.values()) == [False] * MAX_DOUBTFUL
