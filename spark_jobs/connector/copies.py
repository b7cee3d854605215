"""Moves a query's position from a topic to its exact copy, as `odradek migrate` and `odradek backup restore` make it.

A copy has another topic id, and its origin's records up to the ends at which it was opened. The offsets after those
ends belong to new records, so a position beyond them would skip these.
"""

from __future__ import annotations

import functools
import logging
from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING, Protocol

from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.connector.offsets.resolve import TopicMetadata
from odradek.spark_jobs.options.read import ReadOptions

if TYPE_CHECKING:
    from odradek.client.admin.origins import Origin

logger = logging.getLogger("spark_jobs.connector.copies")


class CopyMetadata(TopicMetadata, Protocol):
    """What a stream asks the cluster."""

    def origins(self, topics: Iterable[str]) -> dict[str, Origin]:
        """Return the origins of those topics that are copies."""


def on_copies(position: Position, metadata: CopyMetadata, options: ReadOptions) -> Position:
    """Return a position with the ids of the copies that have replaced its topics in the last metadata.

    Raises DataLossError if a copy is still being filled, or if the position is beyond its ends. Without
    `failOnDataLoss`, such a position goes back to the ends.
    """
    if position.left is not None:
        position = replace(position, left=on_copies(position.left, metadata, options))
    ids = metadata.topic_ids(position.topic_ids)
    replaced = position.recreated_in(Position({}, ids))
    for topic, origin in sorted(metadata.origins(replaced).items()) if replaced else ():
        if origin.topic_id == position.topic_ids[topic]:
            position = _on_copy(position, topic, ids[topic], origin, options)
    return position


def _on_copy(position: Position, topic: str, copy_id: bytes, origin: Origin, options: ReadOptions) -> Position:
    if origin.ends is None:
        raise DataLossError(
            f"topic {topic} is a copy that is still being filled; start the query when `odradek migrate --finish` or "
            "`odradek backup restore` has opened it"
        )
    own = {number: at for (name, number), at in sorted(position.offsets.items()) if name == topic}
    if ahead := [number for number, at in own.items() if at > origin.end_of(number)]:
        first = ahead[0]
        problem = (
            f"the query is ahead of the restored or migrated topic {topic}: it has read {topic}-{first} up to offset "
            f"{own[first]}, but the copy has those records only up to {origin.end_of(first)}, and gives the later "
            "offsets to new records"
        )
        if options.fail_on_data_loss:
            raise DataLossError(
                f"{problem}. Roll its output back to before the copy was made, or set failOnDataLoss to false to keep "
                "that output and continue with the new records"
            )
        _warn_once(f"{problem}; continuing with those because failOnDataLoss is false")
    offsets = {each: at for each, at in position.offsets.items() if each[0] != topic}
    offsets |= {(topic, number): min(own[number], end) for number, end in enumerate(origin.ends) if number in own}
    return replace(position, offsets=offsets, topic_ids={**position.topic_ids, topic: copy_id}, latest=None)


@functools.cache
def _warn_once(text: str) -> None:
    logger.warning("%s", text)
