"""When the wait of a fetch is over."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Protocol

from odradek.broker.replication.leader.partition_reads import find_divergence, requires_leader
from odradek.broker.replication.partition import NO_EPOCH, Partition
from odradek.broker.replication.results import FetchEntry, FetchParams
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.errors import StorageError
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.replication.partitions import Partitions
    from odradek.broker.replication.replica_traffic import ReplicaTraffic


class Replicas(Protocol):
    partitions: Partitions
    traffic: ReplicaTraffic


def has_enough(
    replicas: Replicas, params: FetchParams, places: Iterable[tuple[FetchEntry, LogOffsetMetadata | None]]
) -> bool:
    """Whether `min_bytes` could be read from these places on, or anything has happened that the fetcher should know."""
    partitions, accumulated = replicas.partitions, 0
    for (tp, data), start in places:
        if start is None or start.message_offset < 0:
            continue
        if partitions.availability.disks.is_blocking:
            if (admission := partitions.availability.admit(Use.READ, tp)) is REFUSE:
                return True  # the fetch gets an error for the partition
            if admission is not GO:
                continue
        slot = partitions.slots.get(tp)
        try:
            # A look without the lock: whoever changes any of this announces it afterwards.
            if (
                type(slot) is Partition
                and (log := slot.log) is not None
                and not log.offline
                and data.current_leader_epoch in (slot.replica.leader_epoch, NO_EPOCH)
                and (slot.replica.is_leader or (data.last_fetched_epoch < 0 and not requires_leader(params, data)))
            ):
                if (limit := log.read_limit(params.isolation).message_offset) == start.message_offset:
                    continue
                is_any_enough = params.min_bytes <= 1 <= data.max_bytes
                if limit > start.message_offset and is_any_enough and not replicas.traffic.holds_back(params, tp):
                    return True
            partition = partitions.get_or_raise(tp)
            with partition.lock:
                log = partition.local_log(data.current_leader_epoch, require_leader=requires_leader(params, data))
                end = log.read_limit(params.isolation)
                if start.message_offset > log.log_end_offset:
                    return True  # truncated below the fetch offset: the fetcher has to know
                if data.last_fetched_epoch >= 0 and find_divergence(log, data) is not None:
                    return True
        except ApiError as error:
            if error.code is ErrorCode.UNKNOWN_LEADER_EPOCH:
                continue
            return True
        except StorageError:  # in the search for the limit's place; the read reports it for this partition alone
            return True
        # A consumer can be ahead of the limit, since a follower learns the high watermark after its leader.
        if start.message_offset >= end.message_offset or replicas.traffic.holds_back(params, tp):
            continue
        if start.segment_base_offset != end.segment_base_offset:
            # An older segment can be read to its end at once; a place in files that are there no more (the replica
            # has moved to another log directory) has to be looked up again.
            return True
        accumulated += min(end.relative_position - start.relative_position, data.max_bytes)
        if accumulated >= params.min_bytes:
            return True
    return accumulated >= params.min_bytes
