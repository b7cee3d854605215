"""Finds the runs that have records which their topics have since lost, other than by retention or compaction."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from odradek.controller.topic_names import is_repartition
from odradek.copying.backup.catalog import RunEntry
from odradek.copying.backup.runs import SCHEMAS, SavedPartition, SavedRun, SavedTopic
from odradek.copying.settings import RETENTION_BYTES, RETENTION_MS, TopicSettings

_SKEW_MS = 60_000
"""How far the brokers' clocks may be ahead of the backup's."""


class Loss(NamedTuple):
    """The last run that has a topic from before a loss. `what` completes a sentence about the topic."""

    entry: RunEntry
    topic: str
    what: str


def find_losses(runs: Iterable[tuple[RunEntry, SavedRun]], existing: Collection[str] | None = None) -> Iterator[Loss]:
    """Compare each copy of a topic with the next. The `runs` come newest first.

    A topic's last copy is from before a loss if the topic is not among the `existing` ones. Schemas are lost
    if the registry's ids have gone back, or if the last run has none and their topic does not exist.
    """
    later_id = 0 if existing is not None and SCHEMAS not in existing else None
    later: dict[str, tuple[int, SavedTopic]] = {}
    for index, (entry, run) in enumerate(runs):
        if run.subjects is not None:
            highest_id = max(run.subjects.highest_ids.values(), default=0)
            if index and later_id is not None and later_id < highest_id:
                yield Loss(entry, SCHEMAS, "has lost schemas")
            later_id = highest_id
        for name, topic in run.topics.items():
            if name in later:
                # By the time of a much later run, retention would have deleted what is known to have been lost.
                later_ms = min(later[name][0], entry.losses.get(name, later[name][0]))
                what = _loss(topic, entry.created_ms, later[name][1], later_ms)
            else:
                what = None if existing is None or name in existing else "has been deleted"
            if what and topic.size and not is_repartition(name):
                yield Loss(entry, name, what)
            later[name] = run.ended_ms or entry.created_ms, topic


def continues(later: SavedTopic, earlier: SavedTopic) -> bool:
    """Return whether `later` is the same topic, or a copy that was made of it."""
    return earlier.topic_id == later.topic_id or earlier.topic_id in dict(later.history)


def _loss(earlier: SavedTopic, earlier_ms: int, later: SavedTopic, later_ms: int) -> str | None:
    ends = [each.end for each in later.partitions]
    if later.topic_id != earlier.topic_id:
        if not continues(later, earlier):
            return "has been created again"
        ends = list(dict(later.history)[earlier.topic_id])
    pairs = list(zip(earlier.partitions, later.partitions, ends, strict=False))
    is_shorter = len(pairs) < len(earlier.partitions) or any(end < before.end for before, _, end in pairs)
    if is_shorter or any(after.rewritten_ms > max(before.rewritten_ms, earlier_ms) for before, after, _ in pairs):
        return "has been truncated"
    if later.settings.is_compacted and not earlier.settings.is_compacted:
        return "has begun to be compacted"
    if any(_has_lost_records(before, after, earlier.settings, later_ms) for before, after, _ in pairs):
        return "has lost records that its retention would have kept"
    if any(_will_lose_records(before, earlier.settings, later.settings, later_ms) for before, _, _ in pairs):
        return "has got a retention that deletes its records"
    return None


def _will_lose_records(saved: SavedPartition, before: TopicSettings, after: TopicSettings, now_ms: int) -> bool:
    """A run may come between a change of the retention and its first deletion. The next would take that for usual."""

    def limit(settings: TopicSettings, name: str) -> float:
        return math.inf if (value := settings.retention(name)) is None else value

    ages = (now_ms - each for each in saved.timestamps)
    is_too_large = limit(after, RETENTION_BYTES) < min(saved.size, limit(before, RETENTION_BYTES))
    return is_too_large or any(limit(after, RETENTION_MS) < age <= limit(before, RETENTION_MS) for age in ages)


def _has_lost_records(before: SavedPartition, after: SavedPartition, settings: TopicSettings, now_ms: int) -> bool:
    """A description has only two timestamps of each file, so a deletion that ends within one may go unnoticed."""
    gone = [file for file in before.files if file.base_offset < after.start] if after.start > before.start else []
    size, age_ms = settings.retention(RETENTION_BYTES), settings.retention(RETENTION_MS)
    if not gone or (size is not None and after.size >= size // 2):  # the log also has markers and aborted records
        return False
    newest_ms = max(
        max(file.first_ms, file.last.max_timestamp if file.last.end <= after.start else -1) for file in gone
    )
    return age_ms is None or newest_ms > now_ms - age_ms + min(_SKEW_MS, age_ms // 2)
