"""The configs of other brokers' topics, as Odradek takes them."""

import pytest

from odradek.broker.config.keys.definition import parse_value
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.cluster_file.translation import is_vendor_topic, translated

MAX = "9223372036854775807"
BEFORE, AFTER, BOTH = (f"message.timestamp.{each}.max.ms" for each in ("before", "after", "difference"))
FOR_EVER = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}


@pytest.mark.parametrize(
    ("source", "copy"),
    [
        ({"delete.retention.ms": "-1"}, {"delete.retention.ms": "3153600000000"}),
        ({"segment.ms": "-1", "segment.bytes": "4294967296"}, {"segment.ms": MAX, "segment.bytes": "2147483647"}),
        ({"min.cleanable.dirty.ratio": "-1"}, {"min.cleanable.dirty.ratio": "0"}),
        ({"max.compaction.lag.ms": "9223372036854"}, {"max.compaction.lag.ms": MAX}),
        ({"compression.type": "none"}, {"compression.type": "uncompressed"}),
        ({"cleanup.policy": "none", "retention.ms": "1000"}, FOR_EVER),
        ({"cleanup.policy": ""}, FOR_EVER),
        ({"message.format.version": "0.10.2", "retention.ms": "-1"}, {"retention.ms": "-1"}),
        ({BOTH: "5"}, {BEFORE: "5", AFTER: "5"}),
        ({BOTH: "5", BEFORE: MAX, AFTER: "7"}, {BEFORE: "5", AFTER: "7"}),
        ({"flush.messages": MAX, "flush.ms": MAX}, {}),
        ({"flush.messages": "1", "delete.retention.ms": "0"}, {"flush.messages": "1", "delete.retention.ms": "0"}),
    ],
)
def test_a_config_keeps_its_meaning(source, copy):
    assert translated(source) == copy == translated(copy)
    for key, value in copy.items():
        parse_value(TOPIC_KEYS[key], value)  # raises for what a broker refuses


def test_what_is_unknown_is_left_to_the_target():
    configs = {"redpanda.remote.write": "true", "segment.ms": "soon"}
    assert translated(configs) == configs


def test_syncs_that_are_off_on_odradek_stay_off():
    assert translated({"flush.messages": MAX}, is_odradek=True) == {"flush.messages": MAX}


def test_only_a_vendors_own_topics_are_known():
    names = ["__amazon_msk_canary", "_confluent-metrics", "_confluent-ksql-app_command_topic", "__orders", "_schemas"]
    assert list(filter(is_vendor_topic, names)) == names[:2]
