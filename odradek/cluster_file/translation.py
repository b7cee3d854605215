"""Translates what other brokers report about their topics into what means the same to Odradek and to Kafka 3.9 or 4."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

UNLIMITED = str(2**63 - 1)
CENTURY_MS = str(36_500 * 86_400_000)
"""For ever, where a broker adds the value to the time: Kafka's cleaner overflows with the largest integer."""
_MAX_INT32 = 2**31 - 1
_REDPANDAS_LONGEST_MS = (2**63 - 1) // 1_000_000
_BEFORE, _AFTER = "message.timestamp.before.max.ms", "message.timestamp.after.max.ms"

CONTENT_DEFAULTS = {
    "cleanup.policy": "delete",
    "retention.ms": "604800000",
    "retention.bytes": "-1",
    "delete.retention.ms": "86400000",
    "min.compaction.lag.ms": "0",
    "max.message.bytes": "1048588",
    "message.timestamp.type": "CreateTime",
}
"""Kafka's defaults for the configs that decide which records a topic holds. A copy keeps these even if inherited."""

_VENDOR_TOPICS = frozenset(
    {
        "__amazon_msk_canary",
        "__amazon_msk_canary_state",
        "__redpanda_e2e_probe",
        "__confluent.support.metrics",
        "_confluent-metrics",
        "_confluent-telemetry-metrics",
        "_confluent_balancer_api_state",
        "_confluent_balancer_broker_samples",
        "_confluent_balancer_partition_samples",
        "__strimzi_canary",
        "__strimzi_store_topic",
        "__strimzi-topic-operator-kstreams-topic-store-changelog",
        "strimzi.cruisecontrol.metrics",
        "strimzi.cruisecontrol.modeltrainingsamples",
        "strimzi.cruisecontrol.partitionmetricsamples",
        "__CruiseControlMetrics",
        "__KafkaCruiseControlModelTrainingSamples",
        "__KafkaCruiseControlPartitionMetricSamples",
    }
)
"""Probes, metrics and the state of balancers. Audit logs, licenses and the topics of Connect and ksqlDB are users'."""


class _Meaning(NamedTuple):
    """If `key` has a value for which `applies` holds, it is replaced with what `becomes` makes of all configs."""

    key: str
    applies: Callable[[str], bool]
    becomes: Callable[[Mapping[str, str]], Mapping[str, str]]


def _number(test: Callable[[float], bool]) -> Callable[[str], bool]:
    def applies(text: str) -> bool:
        try:
            return test(float(text))
        except ValueError:  # the target refuses it, and says why
            return False

    return applies


def _respelled(key: str, applies: Callable[[str], bool], value: str) -> _Meaning:
    return _Meaning(key, applies, lambda _: {key: value})


def _dropped(key: str, applies: Callable[[str], bool]) -> _Meaning:
    return _Meaning(key, applies, lambda _: {})


def _timestamp_limits(configs: Mapping[str, str]) -> dict[str, str]:
    """The older config limits both directions, unless a newer one is below its own default."""
    both = configs["message.timestamp.difference.max.ms"]
    return {key: both for key in (_BEFORE, _AFTER) if configs.get(key, UNLIMITED) == UNLIMITED}


_IS_OFF = _number(lambda value: value < 0)
_IS_ENDLESS = _number(lambda value: value >= _REDPANDAS_LONGEST_MS)
_IS_TOO_LARGE = _number(lambda value: value > _MAX_INT32)

_MEANINGS = (
    # Redpanda reports -1 for what is switched off, and has other limits for its numbers.
    _respelled("delete.retention.ms", _IS_OFF, CENTURY_MS),  # tombstones stay
    _respelled("segment.ms", _IS_OFF, UNLIMITED),  # segments roll only by their size
    _respelled("min.cleanable.dirty.ratio", _IS_OFF, "0"),  # any dirty segment is worth cleaning
    _respelled("max.compaction.lag.ms", _IS_ENDLESS, UNLIMITED),
    _respelled(_BEFORE, _IS_ENDLESS, UNLIMITED),
    _respelled(_AFTER, _IS_ENDLESS, UNLIMITED),
    _respelled("segment.bytes", _IS_TOO_LARGE, str(_MAX_INT32)),
    _respelled("max.message.bytes", _IS_TOO_LARGE, str(_MAX_INT32)),
    _respelled("compression.type", lambda text: text == "none", "uncompressed"),
    # Redpanda's `none` and the empty list of Kafka 4.2 keep all records, whatever the retention.
    _Meaning(
        "cleanup.policy",
        lambda text: text.strip() in ("none", ""),
        lambda _: {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"},
    ),
    # Kafka 4 has removed these. Kafka 3 already ignores the first.
    _dropped("message.format.version", lambda _: True),
    _Meaning("message.timestamp.difference.max.ms", lambda _: True, _timestamp_limits),
    # Elsewhere these spell out the default. On Odradek, a `flush.messages` that is set ends the syncs before acks.
    _dropped("flush.messages", _IS_ENDLESS),
    _dropped("flush.ms", _IS_ENDLESS),
)


def translated(configs: Mapping[str, str], *, is_odradek: bool = False) -> dict[str, str]:
    """Return the configs that make a topic behave like the source's topic that has these. Others stay as they are.

    One config can decide about others, so pass a topic's own and inherited ones together. Those of a source that
    `is_odradek` already mean what they say. A second translation changes nothing.
    """
    found = dict(configs)
    for key, applies, becomes in () if is_odradek else _MEANINGS:
        if key in found and applies(found[key]):
            replacement = becomes(found)
            del found[key]
            found |= replacement
    return found


def is_vendor_topic(name: str) -> bool:
    """Return whether a vendor's software keeps this topic for the cluster that it is in, without records of users."""
    return name in _VENDOR_TOPICS
