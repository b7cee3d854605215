"""Takes the differences that mean no lost record out of a source's inventory, before it is compared."""

from __future__ import annotations

from dataclasses import replace
from itertools import zip_longest

from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.reading_back import last_committed
from odradek.copying.inventory.model import Inventory, TopicState
from odradek.copying.inventory.plan import Request
from odradek.copying.offsets import Bound, offsets_at
from odradek.copying.settings import RETENTION_BYTES, RETENTION_MS
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import Opened


def with_allowances(source: ClusterClient, wanted: Inventory, present: Inventory, request: Request) -> Inventory:
    """Return the source's inventory without what a copy need not have. Raises ApiError and OSError."""
    topics = dict(wanted.topics)
    for name in topics.keys() & present.topics.keys():
        ours = present.topics[name]
        if not ours.origin.is_open or request.reclaims:
            topics[name] = _without_expired(source, name, topics[name], ours)
        elif isinstance(ours.origin, Opened) and ours.origin.topic_id == topics[name].topic_id:
            topics[name] = _without_aborted(source, name, topics[name], ours.origin.ends)
    return replace(wanted, topics=topics)


def _without_aborted(source: ClusterClient, name: str, theirs: TopicState, opened_at: tuple[int, ...]) -> TopicState:
    """Leave out the offsets since the copy was opened, if only markers and aborted records have taken them."""
    bounds = list(zip_longest(opened_at, theirs.starts, theirs.written, fillvalue=0))
    later = {TopicPartition(name, at): range(first, end) for at, (first, _, end) in enumerate(bounds) if first < end}
    if not later or theirs.ends != theirs.written or any(not start <= first <= end for first, start, end in bounds):
        return theirs
    if any(last_committed(ClusterSource(source), later)):
        return theirs
    ends = tuple(first for first, _, _ in bounds)
    return replace(theirs, ends=ends, written=ends)


def _without_expired(source: ClusterClient, name: str, theirs: TopicState, ours: TopicState) -> TopicState:
    """Leave out the first records that the target's retention has deleted, if the source's is about to do so too."""
    pairs = enumerate(zip(theirs.starts, ours.starts, theirs.ends, strict=False))
    ahead = {TopicPartition(name, number): here for number, (there, here, end) in pairs if there < here <= end}
    if ahead and theirs.settings.retention(RETENTION_BYTES) is None:
        if (retention_ms := theirs.settings.retention(RETENTION_MS)) is None:
            return theirs
        kept = offsets_at(source, ahead, Bound(max(0, source.clock.wall_ms() - retention_ms))).found
        ahead = {each: ahead[each] for each, offset in kept.items() if not 0 <= offset < ahead[each]}
    starts = (ahead.get(TopicPartition(name, number), start) for number, start in enumerate(theirs.starts))
    return replace(theirs, starts=tuple(starts))
