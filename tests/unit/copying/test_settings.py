"""Which settings the copy of a topic gets."""

from types import SimpleNamespace

import pytest

from odradek.copying.settings import Extent, TopicSettings, for_copy, left_out
from odradek.copying.topics import changes_for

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


def test_defaults_that_decide_what_a_topic_holds_are_in_effect():
    sources = {"segment.ms": 1, "cleanup.policy": 4, "segment.bytes": 4, "retention.ms": 5}
    configs = [SimpleNamespace(name=name, value="x", config_source=source) for name, source in sources.items()]
    assert TopicSettings.of(configs) == ({"segment.ms": "x"}, {"cleanup.policy": "x", "retention.ms": "x"})


def test_a_default_is_set_only_where_the_target_has_another():
    source = TopicSettings({"segment.ms": "1"}, {"retention.ms": "-1", "cleanup.policy": "delete"})
    present = {"segment.ms": "1", "retention.ms": "9", "cleanup.policy": "delete"}
    assert for_copy(source, present, EXTENT, 1, NOW) == ({"segment.ms": "1", "retention.ms": "-1"}, {})


def test_a_withheld_retention_is_not_left_to_the_targets_default():
    source = TopicSettings({}, {"retention.ms": "9"})
    wanted, reasons = for_copy(source, {"retention.ms": "9"}, EXTENT, 1, NOW)
    assert (wanted, list(reasons)) == ({"retention.ms": "-1"}, ["retention.ms"])


@pytest.mark.parametrize(
    ("name", "of_source", "of_copy", "is_set"),
    [
        ("retention.ms", "-1", "9", True),
        ("retention.ms", "10", "9", True),
        ("retention.ms", "9", "10", False),
        ("retention.bytes", "9", "-1", False),
        ("cleanup.policy", "compact", "delete", True),
        ("cleanup.policy", "delete", "compact", False),
    ],
)
def test_a_default_never_makes_an_existing_copy_hold_less(name, of_source, of_copy, is_set):
    found = changes_for(TopicSettings({}, {name: of_copy}), TopicSettings({}, {name: of_source}))
    assert found == ({name: of_source} if is_set else {})
