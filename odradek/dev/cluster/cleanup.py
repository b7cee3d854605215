"""Compaction and retention of a topic on demand: what a broker does, and how the supervisor asks all of them."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from odradek.client.admin.records import delete_records
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import as_partitions, list_offsets
from odradek.client.offsets import LATEST
from odradek.client.refusals import check_code
from odradek.dev.cluster.brokers import DevCluster
from odradek.dev.cluster.topics import client_of
from odradek.log.deletion.retention import delete_old_segments
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

if TYPE_CHECKING:
    from odradek.log.management.manager import LogManager

_TIMEOUT_MS = 20_000
_LOOK_MS = 10
_WATERMARK_MS = 3_000
"""The wait for a high watermark. During an outage it stands still, and only the records below it are compacted."""
_THREAD = -1
"""The number under which the cleaner knows the calling thread."""


def apply_configs(cluster: DevCluster) -> None:
    """Have each active broker apply the changes that any broker has acknowledged. Raises CommandError and OSError."""
    for broker in cluster.brokers:
        if broker.is_active:
            broker.ask("apply_configs", "")


def compact(cluster: DevCluster, clock: Clock, topic: str) -> None:
    """One pass of the cleaner over all records of each replica. Raises CommandError, OSError and ApiError."""
    apply_configs(cluster)
    with client_of(cluster) as client:
        as_partitions(client, [topic])
    for broker in cluster.brokers:
        if broker.is_active:
            broker.ask("compact", topic)


def apply_retention(cluster: DevCluster, clock: Clock, topic: str) -> None:
    """Delete the segments that are due, and then the expired records at the start of the next one, as if a segment
    had ended there. Raises CommandError, OSError and ApiError."""
    apply_configs(cluster)
    with client_of(cluster) as client:
        partitions = as_partitions(client, [topic])
        ages = [each.ask("apply_retention", topic) for each in cluster.brokers if each.is_active]
        if (retention_ms := max((each for each in ages if each is not None), default=-1)) < 0:
            return
        ends = list_offsets(client, partitions, LATEST)
        kept = list_offsets(client, partitions, max(0, clock.wall_ms() - retention_ms))
        for each in partitions:
            if each not in kept or each not in ends:
                raise CommandError(f"{each} has no leader")
            start = kept[each] if kept[each] >= 0 else ends[each]
            result = delete_records(partial(client.call_leader, *each), {each: start}, _TIMEOUT_MS)[each]
            check_code(result.error_code, None, str(each))


def compact_logs(logs: LogManager, clock: Clock, topic: str) -> None:
    """Compact this broker's logs of a topic now, and wait for the end. Raises CommandError and LogError."""
    cleaner, found = logs.cleaner, logs.logs_by_topic(topic)
    if cleaner is None:
        raise CommandError("log.cleaner.enable is false")
    if not all(each.config.compact for each in found):
        raise CommandError(f"topic {topic} is not compacted: create it with cleanup.policy=compact")
    # The cleaner stops at the high watermark, which a follower learns late. The leader would keep tombstones for it.
    ends = [(each, each.log_end_offset) for each in found]
    wait_until(lambda: all(each.high_watermark >= end for each, end in ends), clock, _WATERMARK_MS, _LOOK_MS)
    for log in found:
        if log.active_segment.size:
            log.roll()
        cleaner.manager.abort(log.topic_partition)  # a pass that has begun would miss the latest records
    wanted, requested = {each.topic_partition for each in found if each.size}, cleaner.manager.requested
    requested |= wanted

    def is_done() -> bool:
        while cleaner.step(_THREAD) == 0 and requested & wanted:
            pass
        return not requested & wanted

    if not wait_until(is_done, clock, _TIMEOUT_MS, _LOOK_MS):
        requested -= wanted
        raise CommandError(f"topic {topic} was not compacted within {_TIMEOUT_MS // 1000} s; see the broker's log")


def expire_segments(logs: LogManager, topic: str) -> int | None:
    """Apply retention to this broker's logs of a topic now.

    Returns the topic's `retention.ms`, or None without a replica. Raises CommandError and LogError.
    """
    found = logs.logs_by_topic(topic)
    for log in found:
        if not log.config.delete:
            raise CommandError(f"topic {topic} has no retention: its cleanup.policy lacks delete")
        if logs.cleaner is not None:
            logs.cleaner.manager.abort_and_pause(log.topic_partition)
        try:
            delete_old_segments(log, is_requested=True)
        finally:
            if logs.cleaner is not None:
                logs.cleaner.manager.resume(log.topic_partition)
    return found[0].config.retention_ms if found else None
