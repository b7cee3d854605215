"""Moves a query's position from a topic to its exact copy, as `odradek migrate` and `odradek backup restore` make it.

A copy has another topic id. Its origin's history says up to which offsets it has the records of each topic before it.
The later offsets belong to other records, so a position beyond them would skip these.

| The position | Within those offsets | Beyond them |
|---|---|---|
| has the id of a topic in the history | continues | is refused, or goes back on request |
| has no id, and the copy may lack records | continues | is refused, or stays or goes back on request |
| has no id, and the copy is complete | continues | continues, since the query has read on in the copy |
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Protocol

from odradek.network.protocol.origin_tags import Closed, Opened, Origin
from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.offsets.planning import Offsets, Range
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.connector.offsets.resolve import TopicMetadata
from odradek.spark_jobs.options.read import Ahead, Partition, ReadOptions

logger = logging.getLogger("spark_jobs.connector.copies")
warn_once = functools.cache(logger.warning)

_KEEP, _REWIND = (f"set the option odradek.ahead.of.copy to {each.value}" for each in (Ahead.KEEP, Ahead.REWIND))
_WITH_OWN_CHECKPOINT = (
    "If you roll the output back instead, this checkpoint stays ahead, and that option would skip the records in "
    "between. Then start the query with a new checkpoint, and set startingOffsets to where the output ends"
)


class CopyMetadata(TopicMetadata, Protocol):
    """What a query asks the cluster about copies."""

    def origins(self, topics: Iterable[str], *, is_optional: bool = False) -> dict[str, Origin]:
        """Return the origins of those topics that are copies. A lookup that `is_optional` fails instead of waiting."""


def on_copies(position: Position, metadata: CopyMetadata, options: ReadOptions) -> Position:
    """Return a position with the ids of the copies that have replaced its topics in the last metadata.

    Raises DataLossError if a copy is still being filled, or if the position is ahead of it and the options do not say
    what to do then.
    """
    if position.left is not None:
        position = replace(position, left=on_copies(position.left, metadata, options))
    known = position.topic_ids
    ids = metadata.topic_ids(
        {topic for topic, _ in position.offsets}.union(known) if options.track_topic_ids else known
    )
    others = {topic for topic, each in ids.items() if known.get(topic) != each}
    for topic, origin in sorted(metadata.origins(others).items()) if others else ():
        own = {each: at for each, at in sorted(position.offsets.items()) if each[0] == topic}
        if topic in known:
            offsets = _from_ancestor(topic, own, known[topic], origin, options)
        else:
            offsets = _from_unknown(topic, own, metadata, origin, options)
        if offsets is not None:
            rest = {each: at for each, at in position.offsets.items() if each not in own}
            topic_ids = {**position.topic_ids, topic: ids[topic]}
            position = replace(position, offsets=rest | offsets, topic_ids=topic_ids, latest=None)
    return position


def within_copies(position: Position, metadata: CopyMetadata) -> Position:
    """Return as much of a position as the copies of its topics have in common with it. Nothing is refused."""
    position = position.whole()
    ids = metadata.topic_ids(position.topic_ids)
    others = position.recreated_in(Position({}, ids))
    for topic, origin in metadata.origins(others).items() if others else ():
        if (ends := _common_ends(origin, position.topic_ids[topic])) is not None:
            own = {each: at for each, at in position.offsets.items() if each[0] == topic}
            rest = {each: at for each, at in position.offsets.items() if each not in own}
            position = Position(rest | _cut(own, ends), {**position.topic_ids, topic: ids[topic]})
    return position


def warn_of_untracked(offsets: Offsets, origins: Mapping[str, Origin]) -> None:
    """Warn if a query that never stores topic ids may be ahead of a copy. It may as well have read on in it."""
    for topic, origin in sorted(origins.items()):
        own = {each: at for each, at in sorted(offsets.items()) if each[0] == topic}
        if origin.opened and (doubt := _doubt(topic, own, origin.opened)):
            logger.warning("%s. If it has, it skips new records; continuing because ids are not tracked", doubt)


def past_gaps(offsets: Offsets, origins: Mapping[str, Origin]) -> dict[Partition, int]:
    """Return the offsets, with the start of the new records in place of those that lie in a copy's gap."""
    gaps = _gaps(origins)
    return {each: gaps[each].stop if at in gaps.get(each, ()) else at for each, at in offsets.items()}


def around_gaps(ranges: Iterable[Range], origins: Mapping[str, Origin]) -> Iterator[Range]:
    """Yield the parts of the ranges before and after a copy's gap. Some may be empty."""
    gaps = _gaps(origins)
    for each in ranges:
        gap = gaps.get(each.place) or range(0)
        yield replace(each, end=min(each.end, gap.start))
        yield replace(each, start=max(each.start, gap.stop))


def _gaps(origins: Mapping[str, Origin]) -> dict[Partition, range]:
    return {
        (topic, number): range(*borders)
        for topic, origin in origins.items()
        if origin.opened
        for number, borders in enumerate(zip(origin.opened.ends, origin.opened.first_new, strict=True))
    }


def _from_ancestor(
    topic: str, own: Offsets, topic_id: bytes, origin: Origin, options: ReadOptions
) -> dict[Partition, int] | None:
    """Return where the offsets of a topic with this id continue in the copy. None if the two are unrelated."""
    if origin.is_filling:
        raise _being_filled(topic)
    ends = _common_ends(origin, topic_id)
    ahead = None if ends is None else _first_ahead(own, ends)
    if isinstance(origin, Closed) and (ahead or (ends is None and origin.successor == topic_id)):
        raise DataLossError(
            f"topic {topic} is closed in this cluster, and the query has read on in another; start it with the "
            "brokers of the cluster that serves the topic now"
        )
    if ends is None:
        return None
    if ahead:
        problem = (
            f"the query is ahead of the restored or migrated topic {topic}: it has read {topic}-{ahead[1]} up to "
            f"offset {own[ahead]}, but the copy has those records only up to {_end(ends, ahead)}"
        )
        if options.ahead_of_copy is not Ahead.REWIND and options.fail_on_data_loss:
            advice = f"To keep its output as it is, and continue with the copy's new records, {_REWIND} for one run"
            raise _refusal(f"{problem}. {advice}", options)
        warn_once(f"{problem}; continuing with the copy's new records")
    return _cut(own, ends)


def _from_unknown(
    topic: str, own: Offsets, metadata: CopyMetadata, origin: Origin, options: ReadOptions
) -> dict[Partition, int] | None:
    """Return where offsets without a topic id continue in the copy. None if there is no reason to doubt them."""
    if origin.is_filling:
        existing = [each for each in metadata.partitions(options, tolerate_missing=True) if each in own]
        if any(own[each] > end for each, end in metadata.log_ends(existing).items()):
            raise _being_filled(topic)
        return None
    if origin.opened is None or not (doubt := _doubt(topic, own, origin.opened)):
        return None
    if options.ahead_of_copy is Ahead.FAIL:
        advice = (
            f"If it last ran before the copy was made, {_REWIND} for one run, which keeps its output and continues "
            f"with the copy's new records. If it has read the copy since, {_KEEP} for one run"
        )
        raise _refusal(f"{doubt}. {advice}", options)
    return dict(own) if options.ahead_of_copy is Ahead.KEEP else _cut(own, origin.opened.ends)


def _doubt(topic: str, own: Offsets, origin: Opened) -> str | None:
    """Say why offsets without a topic id may be those of lost records. An offset in a gap skips nothing."""
    starts = origin.first_new
    if not origin.may_lack or not (ahead := _first_ahead(own, starts)):
        return None
    return (
        f"the query may be ahead of the restored or migrated topic {topic}: it has read {topic}-{ahead[1]} up to "
        f"offset {own[ahead]}, the copy's new records begin at {_end(starts, ahead)}, and the checkpoint has no topic "
        "id that tells whether the query has read the lost topic"
    )


def _common_ends(origin: Origin, topic_id: bytes) -> tuple[int, ...] | None:
    return next((each.ends for each in origin.history if each.topic_id == topic_id), None)


def _end(ends: tuple[int, ...], partition: Partition) -> int:
    return ends[partition[1]] if partition[1] < len(ends) else 0


def _first_ahead(own: Offsets, ends: tuple[int, ...]) -> Partition | None:
    return next((each for each, at in own.items() if at > _end(ends, each)), None)


def _cut(own: Offsets, ends: tuple[int, ...]) -> dict[Partition, int]:
    return {each: min(at, ends[each[1]]) for each, at in own.items() if each[1] < len(ends)}


def _being_filled(topic: str) -> DataLossError:
    return DataLossError(
        f"topic {topic} is a copy that is still being filled; start the query when `odradek migrate --finish` or "
        "`odradek backup restore` has opened it"
    )


def _refusal(text: str, options: ReadOptions) -> DataLossError:
    return DataLossError(f"{text}. {options.rollback_advice or _WITH_OWN_CHECKPOINT}")
