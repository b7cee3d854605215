"""DescribeLogDirs (key 35, versions 0-5): what each log directory of this broker holds.

Odradek's tagged fields also report file systems, damage and `.salvaged` files, remove such files, and start a scrub.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible; 3 a top-level error: not to be authorized is no
longer an empty answer; 4 total and usable bytes of each directory (KIP-827); 5 whether a directory is cordoned,
which none is here (KIP-1066).
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from odradek.broker.replication.health import only_copies
from odradek.broker.replication.health.reports import outside_replicas
from odradek.broker.replication.repair.compaction import held_back
from odradek.broker.replication.repair.repairs import describe_undecided
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.log.config import MAX_INT64
from odradek.log.directory.file_system import file_system_name
from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.reserves import Reserves
from odradek.log.management.manager import LogManager
from odradek.log.management.set_aside import remove_set_aside, set_aside_sizes
from odradek.log.partition.damage import damage_of
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import (
    DamagedRange,
    DescribeLogDirsPartition,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
    SetAsideFile,
    UncheckedSegment,
)
from odradek.network.protocol.replica_tags import HeldBack, is_tagged, tags_of
from odradek.platform.files import long_path, plain_path
from odradek.reporting.audit import Change

if TYPE_CHECKING:
    from odradek.broker.tiering.shared import Tiering


def _audit(call: Call[DescribeLogDirsRequest], response: DescribeLogDirsResponse) -> Iterator[Change]:
    for each in call.request.remove_set_aside if response.error_code else call.found.values():
        yield change("delete-file", "topic", each.topic, response.error_code, partition=each.partition, path=each.path)


@api(
    ApiKey.DESCRIBE_LOG_DIRS,
    versions=(0, 5),
    audit=Audit(_audit, lambda call: bool(call.request.remove_set_aside)),
    kafka4_from=5,
)
def handle(call: Call[DescribeLogDirsRequest]) -> DescribeLogDirsResponse:
    broker = call.broker
    starts_scrub = call.request.start_scrub
    require_cluster(call, Operation.DESCRIBE)
    if starts_scrub or call.request.remove_set_aside:
        require_cluster(call, Operation.ALTER)
    asked = call.request.topics
    wanted: set[TopicPartition] | None = None
    if asked is not None:
        wanted = {TopicPartition(topic.topic, index) for topic in asked for index in topic.partitions}
    manager = broker.replica_manager
    live, disks = manager.log_manager.live_log_dirs, manager.log_manager.env.disks
    by_directory: dict[str, list[PartitionLog]] = {}
    for log in manager.log_manager.all_logs():
        if wanted is None or log.topic_partition in wanted or call.request.include_damage:
            by_directory.setdefault(log.parent_dir, []).append(log)
    tiering = broker.tiering if call.request.include_tiers else None
    results = []
    for directory in broker.config.log_dirs:
        path = long_path(directory)
        if path in live:
            result = _space(disks[path], disks.reserves, with_inodes=call.request.include_file_systems)
        else:
            result = _failed(path, ErrorCode.KAFKA_STORAGE_ERROR)
        if not result.error_code:
            result.topics = _topics(manager, by_directory.get(path, []), wanted, tiering)
            if call.request.include_file_systems:
                result.file_system = _file_system(disks[path])
                result.deleting_bytes = manager.log_manager.deleting_bytes(path)
                space = disks.reserves.space(path)
                result.reserved_bytes = space.reserve
                result.resumes_at_bytes = space.resumes_at if disks[path].state.is_full else 0
        result.log_dir = plain_path(path)
        results.append(result)
    response = DescribeLogDirsResponse(results=results)
    if tiering is not None:
        response.remote_store, response.remote_problem = broker.config["odradek.remote.store"], tiering.problem() or ""
    if is_tagged(call.request) and manager.peers is not None:
        held = held_back(manager.log_manager, manager.partitions, manager.peers)
        outside = outside_replicas(manager.partitions.online())
        snapshot = broker.metadata_cache.snapshot
        lacking = (each.topic_partition for each in only_copies.without_logs(manager.partitions.online(), snapshot))
        missing = [only_copies.describe(manager.log_manager, tp) for tp in lacking]
        undecided = describe_undecided(dict(manager.log_manager.incomplete.undecided))
        known = HeldBack(partitions=list(held), outside=outside, missing=missing, undecided=undecided)
        response.unknown_tags = tags_of(known)
    if starts_scrub:
        logs = manager.log_manager.all_logs()
        manager.log_manager.scrubber.request({log.topic_partition for log in logs} if wanted is None else wanted)
    if call.request.include_damage:
        _add_damage(response, manager.log_manager)
        for result in (each for each in results if not each.error_code):
            for log in by_directory.get(long_path(result.log_dir), ()):
                response.set_aside += _set_aside(call, log)
    return response


def _set_aside(call: Call[DescribeLogDirsRequest], log: PartitionLog) -> list[SetAsideFile]:
    """Delete those set-aside files of a log that the request names, and list the rest.

    One that has changed since it was listed stays.
    """
    (topic, partition), named = log.topic_partition, {(each.path, each.size) for each in call.request.remove_set_aside}
    files = [
        SetAsideFile(topic=topic, partition=partition, path=plain_path(os.path.join(log.directory, name)), size=size)
        for name, size in set_aside_sizes(log).items()
    ]
    if doomed := {each.path: each for each in files if (each.path, each.size) in named}:
        remove_set_aside(log, [os.path.basename(path) for path in doomed], "an operator has asked for it")
        call.found |= doomed
    return [each for each in files if (each.path, each.size) not in named]


def _add_damage(response: DescribeLogDirsResponse, logs: LogManager) -> None:
    """Add the scrubber's progress and the damaged ranges of all logs to the response.

    What is pending is read first, so that 0 comes with all that the checks have found.
    """
    scrubber = logs.scrubber
    response.scrub_pending, response.scrub_age_ms = scrubber.pending, scrubber.age_ms
    response.scrub_started_ms, response.scrub_has_completed = scrubber.started_ms, scrubber.has_completed
    response.scrub_unchecked = [
        UncheckedSegment(topic=tp.topic, partition=tp.partition, base_offset=base, reason=reason)
        for tp, base, reason in scrubber.unchecked()
    ]
    for log in logs.all_logs():
        topic, partition = log.topic_partition
        response.damage += [
            DamagedRange(
                topic=topic,
                partition=partition,
                first_offset=d.first_offset,
                last_offset=d.last_offset,
                reason=d.reason,
            )
            for d in damage_of(log)
        ]


def _space(directory: LogDir, reserves: Reserves, *, with_inodes: bool) -> DescribeLogDirsResult:
    """A log directory's result with its total and usable space. A directory that hangs has REQUEST_TIMED_OUT."""
    path = directory.path
    try:
        if (space := directory.space()) is None:
            return _failed(path, ErrorCode.REQUEST_TIMED_OUT)
    except OSError:
        return _failed(path, ErrorCode.KAFKA_STORAGE_ERROR)
    total, usable = space.f_blocks * space.f_frsize, reserves.usable_bytes(path, space)
    result = DescribeLogDirsResult(log_dir=path, total_bytes=total, usable_bytes=usable)
    if with_inodes and 0 <= space.f_favail <= space.f_files <= MAX_INT64:
        result.total_inodes, result.usable_inodes = space.f_files, space.f_favail
    return result


def _file_system(directory: LogDir) -> str:
    """A name that is the same for all log directories on this file system, of any broker; empty if it is unknown."""
    with suppress(OSError):
        if (device := directory.device()) is not None:
            return file_system_name(device)
    return ""


def _failed(path: str, code: ErrorCode) -> DescribeLogDirsResult:
    return DescribeLogDirsResult(error_code=code, log_dir=path)


def _topics(
    manager: ReplicaManager, logs: list[PartitionLog], wanted: set[TopicPartition] | None, tiering: Tiering | None
) -> list[DescribeLogDirsTopic]:
    topics: dict[str, list[DescribeLogDirsPartition]] = {}
    for log in logs:
        tp = log.topic_partition
        if wanted is None or tp in wanted:
            topics.setdefault(tp.topic, []).append(
                DescribeLogDirsPartition(
                    partition_index=tp.partition,
                    partition_size=log.size,
                    offset_lag=_lag(manager, log),
                    is_future_key=log.is_future,
                )
            )
            if tiering is not None and log.config.remote_storage_enable and log.topic_id and not log.is_future:
                _add_tiers(topics[tp.topic][-1], tiering, log)
    return [DescribeLogDirsTopic(name=name, partitions=partitions) for name, partitions in topics.items()]


def _add_tiers(entry: DescribeLogDirsPartition, tiering: Tiering, log: PartitionLog) -> None:
    from odradek.broker.tiering.task_metrics import figures_of

    manifest = tiering.remote_logs.of(log).manifest
    figures = figures_of(log, manifest)
    entry.remote_size, entry.upload_lag = -1 if manifest is None else figures.size, figures.copy_lag_bytes
    entry.upload_lag_ms = figures.copy_lag_ms


def _lag(manager: ReplicaManager, log: PartitionLog) -> int:
    if not log.is_future:
        return max(log.high_watermark - log.log_end_offset, 0)
    current = manager.log_manager.get_log(log.topic_partition)
    return -1 if current is None else current.log_end_offset - log.log_end_offset
