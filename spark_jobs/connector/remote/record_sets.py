"""Reads one range as raw record sets: from the store where it can, and otherwise as if there were no store."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from itertools import islice
from typing import NamedTuple, Protocol

from odradek.log.remote.batches import below
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Damaged, NotFound
from odradek.log.remote.store.layout import Place
from odradek.spark_jobs.connector.fetcher import NextOffset, RecordSet
from odradek.spark_jobs.connector.offsets.planning import Range


class Uploaded(NamedTuple):
    """The query may read offsets [start, end) from the store. `end` is not inside a batch."""

    place: Place
    manifest: Manifest
    start: int
    end: int


class Uploads(Protocol):
    """What a query can find in the store."""

    @property
    def reader(self) -> Reader: ...

    def manifests(self, ranges: Iterable[Range]) -> Iterator[tuple[Range, Manifest | None]]:
        """For planning: each range, with its manifest if the store may have some of it."""

    def uploaded(self, range_: Range, topic_id: bytes | None) -> Uploaded | None:
        """Return the offsets that the store can serve, by the current manifest.

        Returns None if the store has nothing of the range, or the topic no longer has this id.
        """


def record_sets(
    uploads: Uploads,
    range_: Range,
    topic_id: bytes | None,
    read_committed: bool,
    next_offset: NextOffset,
    elsewhere: Callable[[Range], Iterable[RecordSet]],
) -> Iterator[RecordSet]:
    """Yield a range's record sets, from the store as far as it has them.

    `elsewhere` reads the offsets that the store does not serve, or reports their loss. Raises `StoreError`.
    """
    missed = None
    while range_.size and (found := uploads.uploaded(range_, topic_id)) is not None and range_.start < found.end:
        if range_.start < found.start:
            yield from elsewhere(replace(range_, end=min(found.start, range_.end)))
            range_ = replace(range_, start=found.start)
            continue
        try:
            for records, following in _stored(uploads.reader, found, range_, read_committed, next_offset):
                yield records
                range_ = replace(range_, start=following)
        except NotFound as error:
            # Retention drops a segment from the manifest before it deletes the objects.
            if missed == (segment := found.manifest.segment_at(range_.start)):
                raise Damaged(f"the manifest of {found.place} lists an object that is missing: {error}") from None
            missed = segment
        else:
            range_ = replace(range_, start=found.end)
            break
    if range_.size:
        yield from elsewhere(range_)


def _stored(
    reader: Reader, found: Uploaded, range_: Range, read_committed: bool, next_offset: NextOffset
) -> Iterator[tuple[RecordSet, int]]:
    """Each part of the range, and the offset after it."""
    place, manifest = found.place, found.manifest
    offset, end = range_.start, min(range_.end, found.end)
    for segment in islice(manifest.segments, manifest.position_of(offset), None):
        if segment.base_offset >= end:
            return
        for data in reader.parts(place, segment, offset, end):
            following = next_offset(data) or offset
            records = below(data, found.end) if following > found.end else data
            following = min(following, found.end)
            aborted = reader.aborted(place, manifest, offset, following) if read_committed else ()
            yield RecordSet(offset, records, [(txn.first_offset, txn.producer_id) for txn in aborted]), following
            offset = following
