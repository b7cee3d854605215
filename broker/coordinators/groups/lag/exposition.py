"""The lag of groups in `/metrics`. Consumer groups have the names of kafka_exporter, which common dashboards use."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator

from odradek.broker.coordinators.groups.lag.consumer_groups import LagSample, TopicLag
from odradek.broker.monitoring.http.series import quoted
from odradek.timer.clock import Clock

WAIT_MS = 1_000
"""How long a scrape waits for a new sample before it shows the previous one."""
MIN_REST_MS = 1_000
REST_FACTOR = 4
"""The rest after a sample, in multiples of its duration: sampling takes at most a fifth of the time."""
_POLL_S = 0.005
_PREFIX = "kafka_consumergroup_"
_OWN_PREFIX = "odradek_consumergroup_lag_"
_LABEL, _SHARE_LABEL = "consumergroup", "sharegroup"

Rows = Iterable[tuple[str, float | None]]


class GroupLag:
    """Samples when a scrape asks, on a worker's thread. A broker that nobody scrapes does nothing.

    `take` returns None while the broker does not serve. `wake` must cause a call of `step`.
    """

    def __init__(self, take: Callable[[], LagSample | None], clock: Clock, wake: Callable[[], None]) -> None:
        self._take = take
        self._clock = clock
        self._wake = wake
        self._is_wanted = False
        self._rest_until_ms = 0
        self._latest: tuple[LagSample, int] | None = None

    def step(self) -> None:
        """Take a sample if a scrape wants one."""
        if not self._is_wanted:
            return
        started = self._clock.monotonic_ms()
        sample = None
        try:
            sample = self._take()
        finally:
            now = self._clock.monotonic_ms()
            self._latest = None if sample is None else (sample, started)
            self._rest_until_ms = now + max(MIN_REST_MS, REST_FACTOR * (now - started))
            self._is_wanted = False

    async def lines(self) -> Iterator[str]:
        """The lines for one scrape. They are formatted as they are consumed."""
        now = self._clock.monotonic_ms()
        if not self._is_wanted and now >= self._rest_until_ms:
            self._is_wanted = True
            self._wake()
        while self._is_wanted and self._clock.monotonic_ms() < now + WAIT_MS:
            await asyncio.sleep(_POLL_S)
        latest = self._latest
        if latest is None:
            return iter(())
        sample, taken_ms = latest
        return lag_lines(sample, self._clock.monotonic_ms() - taken_ms)


def lag_lines(sample: LagSample, age_ms: int) -> Iterator[str]:
    """A sample in Prometheus' text format."""
    topics = sample.topics
    yield from _family(f"{_PREFIX}members", "Members of the group", _by_group(sample.members))
    yield from _family(f"{_PREFIX}current_offset", "Committed offset", _partitions(topics, "committed"))
    yield from _family(f"{_PREFIX}lag", "High watermark minus committed offset", _partitions(topics, "lag"))
    yield from _family(f"{_PREFIX}current_offset_sum", "Sum of the committed offsets", _sums(topics, "committed"))
    yield from _family(f"{_PREFIX}lag_sum", "Sum of the lag of the topic's partitions", _sums(topics, "lag"))
    rows: Rows = ((labels, int(each or 0)) for labels, each in _partitions(topics, "is_assigned"))
    yield from _family("odradek_consumergroup_assigned", "Whether a member has the partition", rows)
    yield from _family("odradek_consumergroup_generation", "Generation or group epoch", _by_group(sample.generations))
    yield from _family(f"{_OWN_PREFIX}age_seconds", "Age of the lag sample", [("", age_ms / 1000)])
    rows = _missing(sample)
    yield from _family(f"{_OWN_PREFIX}missing_offsets", "Committed offsets without an individual lag series", rows)
    if sample.share is not None:
        yield from _share_lines(sample.share)


def _share_lines(sample: LagSample) -> Iterator[str]:
    topics, label = sample.topics, _SHARE_LABEL
    yield from _family("kafka_sharegroup_members", "Members of the share group", _by_group(sample.members, label))
    yield from _family("kafka_sharegroup_start_offset", "Start offset", _partitions(topics, "committed", label))
    yield from _family("kafka_sharegroup_lag", "Records that are not finished", _partitions(topics, "lag", label))
    yield from _family("kafka_sharegroup_lag_sum", "Sum of the lag of the partitions", _sums(topics, "lag", label))
    rows = _missing(sample)
    yield from _family("odradek_sharegroup_lag_missing_offsets", "Share partitions without a lag series", rows)


def _by_group(counts: dict[str, int], label: str = _LABEL) -> Rows:
    return ((f'{{{label}="{quoted(group)}"}}', count) for group, count in counts.items())


def _missing(sample: LagSample) -> Rows:
    missing = {"unavailable": sample.unavailable, "summed_only": sample.summed_only, "omitted": sample.omitted}
    return [(f'{{reason="{reason}"}}', count) for reason, count in missing.items()]


def _labels(topic: TopicLag, label: str) -> str:
    return f'{label}="{quoted(topic.group_id)}",topic="{quoted(topic.topic)}"'


def _sums(topics: list[TopicLag], field: str, label: str = _LABEL) -> Rows:
    return ((f"{{{_labels(topic, label)}}}", getattr(topic, field)) for topic in topics)


def _partitions(topics: list[TopicLag], field: str, label: str = _LABEL) -> Rows:
    for topic in topics:
        labels = _labels(topic, label) if topic.partitions else ""
        for each in topic.partitions:
            yield f'{{{labels},partition="{each.partition}"}}', getattr(each, field)


def _family(name: str, description: str, rows: Rows) -> Iterator[str]:
    # Prometheus reserves the suffix _sum for summaries, histograms and untyped series.
    yield f"# HELP {name} {description}\n# TYPE {name} {'untyped' if name.endswith('_sum') else 'gauge'}\n"
    for labels, value in rows:
        if value is not None:
            yield f"{name}{labels} {value}\n"
