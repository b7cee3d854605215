"""From offset options to offsets: who exists, where a query starts and where a batch ends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import EARLIEST, LATEST, ByOffset, ByTimestamp, Edge, Limit, Partition, ReadOptions


class TopicMetadata(Protocol):
    """What the driver asks the cluster. Every call may raise ApiError or OSError after its own retries."""

    def partitions(self, options: ReadOptions, *, tolerate_missing: bool = False) -> list[Partition]:
        """The partitions that the subscription names now, sorted; what is missing is an error or left out."""

    def offsets(self, wanted: Mapping[Partition, int]) -> dict[Partition, int]:
        """ListOffsets for -2 (earliest) or -1 (latest) by partition."""

    def log_ends(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        """High watermarks, whatever the isolation level."""

    def offsets_by_timestamp(self, wanted: Mapping[Partition, int]) -> dict[Partition, int | None]:
        """First offset whose timestamp is at or after the given one, None when there is none."""

    def committed(self, partitions: Iterable[Partition]) -> dict[Partition, int]:
        """Offsets of the query's consumer group, where it has some."""

    def topic_ids(self, topics: Iterable[str]) -> dict[str, bytes]:
        """The ids in the last response about these topics; brokers before Kafka 2.8 have none."""

    def missing(self, partitions: Iterable[Partition], topic_ids: Mapping[str, bytes]) -> set[Partition]:
        """Those that do not exist, or whose topic no longer has the given id."""


def earliest(
    metadata: TopicMetadata, partitions: Iterable[Partition], *, tolerate_missing: bool = False
) -> dict[Partition, int]:
    """Log start offsets."""
    return _offsets(metadata, dict.fromkeys(partitions, EARLIEST), tolerate_missing)


def latest(
    metadata: TopicMetadata, partitions: Iterable[Partition], *, tolerate_missing: bool = False
) -> dict[Partition, int]:
    """High watermarks (last stable offsets when reading committed)."""
    return _offsets(metadata, dict.fromkeys(partitions, LATEST), tolerate_missing)


def _offsets(metadata: TopicMetadata, wanted: dict[Partition, int], tolerate_missing: bool) -> dict[Partition, int]:
    """Look up offsets. With `tolerate_missing`, a partition that was deleted since it was listed is left out."""
    try:
        return metadata.offsets(wanted)
    except ApiError as error:
        if not tolerate_missing or error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
    gone = metadata.missing(wanted, {})
    return metadata.offsets({partition: mark for partition, mark in wanted.items() if partition not in gone})


def named_in(limit: Limit, partitions: Iterable[Partition]) -> list[Partition]:
    """The partitions for which a starting or ending option has a value."""
    if isinstance(limit, ByOffset):
        return [partition for partition in partitions if partition in limit.offsets]
    if isinstance(limit, ByTimestamp) and limit.everywhere is None:
        return [partition for partition in partitions if partition in limit.timestamps]
    return list(partitions)


def resolve_start(
    metadata: TopicMetadata, partitions: list[Partition], options: ReadOptions, *, subset: bool = False
) -> dict[Partition, int]:
    """Resolve a query's starting options."""
    limit, strategy, reset = options.starting, options.timestamp_strategy, options.group_reset
    return resolve(metadata, partitions, limit, ending=False, strategy=strategy, group_reset=reset, subset=subset)


def resolve(
    metadata: TopicMetadata,
    partitions: list[Partition],
    limit: Limit,
    *,
    ending: bool,
    strategy: str = "error",
    group_reset: str = "earliest",
    subset: bool = False,
) -> dict[Partition, int]:
    """Concrete offsets of a starting or ending option for exactly these partitions. With `subset` it may name more.

    Only a start at `latest` depends on the isolation level; any other result may lie inside an open transaction.
    Raises OptionError when an option by partition does not name exactly them, or when no record is at or after a
    starting timestamp and the strategy is ``error``, or when a group has no offset and nothing stands in for it.
    """
    if limit is Edge.GROUP:
        return _of_group(metadata, partitions, group_reset)
    look_up = metadata.log_ends if ending else metadata.offsets  # an ending option is never `earliest`
    if isinstance(limit, Edge):
        return look_up(dict.fromkeys(partitions, EARLIEST if limit is Edge.EARLIEST else LATEST))
    if isinstance(limit, ByOffset):
        offsets = _values_for(partitions, limit.offsets, "Offsets", ending, subset)
        marks = {p: offset for p, offset in offsets.items() if offset in (EARLIEST, LATEST)}
        return {**offsets, **(look_up(marks) if marks else {})}
    if limit.everywhere is not None:
        wanted = dict.fromkeys(partitions, limit.everywhere)
    else:
        wanted = _values_for(partitions, limit.timestamps, "OffsetsByTimestamp", ending, subset)
    return _by_timestamp(metadata, wanted, ending=ending, strategy=strategy)


def _of_group(metadata: TopicMetadata, partitions: list[Partition], reset: str) -> dict[Partition, int]:
    """Return the group's committed offsets, and for other partitions those that odradek.group.reset names."""
    found = metadata.committed(partitions)
    missing = [partition for partition in partitions if partition not in found]
    if missing and reset == "none":
        raise OptionError(
            f"the group in odradek.group.id has no committed offset for {_text(set(missing))}; set "
            "odradek.group.reset to 'earliest' or 'latest'"
        )
    instead = metadata.offsets(dict.fromkeys(missing, LATEST if reset == "latest" else EARLIEST)) if missing else {}
    return {partition: found.get(partition, instead.get(partition, 0)) for partition in partitions}


def _by_timestamp(
    metadata: TopicMetadata, wanted: Mapping[Partition, int], *, ending: bool, strategy: str
) -> dict[Partition, int]:
    found = metadata.offsets_by_timestamp(wanted)
    missing = [partition for partition, offset in found.items() if offset is None]
    if missing and not ending and strategy == "error":
        topic, partition = missing[0]
        raise OptionError(
            f"no offset matches the timestamp {wanted[missing[0]]} of {topic}-{partition}; set "
            "startingOffsetsByTimestampStrategy to 'latest' to start such partitions at their end"
        )
    ends = metadata.log_ends(missing) if missing else {}
    return {partition: ends[partition] if offset is None else offset for partition, offset in found.items()}


def _values_for(
    partitions: list[Partition], named: Mapping[Partition, int], option: str, ending: bool, subset: bool
) -> dict[Partition, int]:
    side = "ending" if ending else "starting"
    if not (named.keys() >= set(partitions) if subset else named.keys() == set(partitions)):
        raise OptionError(
            f"{side}{option} must name exactly the partitions of the query; "
            f"missing {_text(set(partitions) - set(named))}, unknown {_text(set(named) - set(partitions))}"
        )
    return {partition: named[partition] for partition in partitions}


def _text(partitions: set[Partition]) -> str:
    return ", ".join(f"{topic}-{partition}" for topic, partition in sorted(partitions)) or "none"
