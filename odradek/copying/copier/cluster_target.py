"""An Odradek cluster as the target of a copy. Its topics are marked as being filled until they are opened."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from itertools import chain, repeat

from odradek.client.admin.origins import read_origins
from odradek.client.admin.records import delete_records
from odradek.client.admin.topics import described_topics
from odradek.client.routing import Failure, is_retriable, note_wait
from odradek.copying.copier.appender import PieceAppender, by_leader, refusal_text
from odradek.copying.copier.cluster_source import ClusterSource, tails
from odradek.copying.copier.marks import delete_copy, mark_empty, refusal_of
from odradek.copying.copier.reading_back import last_committed
from odradek.copying.copier.sides import Piece, Source, SourceTopic, Staleness, Tail, TopicFailure
from odradek.copying.offsets import partitions_of
from odradek.copying.topics import grow_copy
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import Filling, Origin
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.timer.clock import pause

_LONG_AGO_MS = 0
"""The time of the batch that takes an empty log to its start. The records then begin a segment, and that batch goes."""


class ClusterTarget:
    """See `Target`. A topic must be missing, empty or marked.

    `create` creates a missing topic under its name here, which `names` has if it differs. It may raise ApiError.
    """

    keeps_earlier_copies = False

    def __init__(
        self, client: ClusterClient, create: Callable[[SourceTopic], object], names: Mapping[str, str] | None = None
    ) -> None:
        self._client = client
        self._create = create
        self._names = dict(names or {})
        self._sources = {here: there for there, here in self._names.items()}
        self._appender = PieceAppender(client)
        self._ends: dict[TopicPartition, int] = {}
        """By the names here, including what is under way."""
        self._failures: list[TopicFailure] = []
        """Those that no call has returned yet, by the names here."""

    def prepare(self, topics: Sequence[SourceTopic]) -> dict[str, Sequence[Tail] | TopicFailure]:
        self._failures += self._appender.flush()
        wanted = {self._name(each.name): each for each in topics}
        known = described_topics(self._client, self._client.clock, sorted(wanted), self._client.failover_timeout_ms)
        origins = read_origins(self._client, [name for name in wanted if known[name].partitions])
        found = {name: self._provide(topic, known[name], origins.get(name)) for name, topic in wanted.items()}
        reasons = {name: reason for name, reason in found.items() if reason}
        unmarked = wanted.keys() - origins.keys() - reasons.keys()
        marks = {name: Filling(wanted[name].topic_id, complete_ms=self._client.clock.wall_ms()) for name in unmarked}
        reasons |= mark_empty(self._client, marks)
        marks |= {name: each for name, each in origins.items() if isinstance(each, Filling)}
        refilled = {name for name, each in marks.items() if known[name].topic_id in dict(each.history)}
        own, unread = self._tails({name: len(it.ends) for name, it in wanted.items() if name not in reasons}, refilled)
        reasons |= dict(unread)
        return {
            topic.name: TopicFailure(topic.name, reasons[name])
            if name in reasons
            else _with_progress(own[name], marks[name])
            for name, topic in wanted.items()
        }

    def discard(self, topic: SourceTopic, partitions: Mapping[int, Staleness]) -> None:
        """Delete the whole topic, since the replicas of one partition cannot be made to forget committed offsets."""
        name = self._name(topic.name)
        self._failures += self._appender.flush()
        origin = read_origins(self._client, [name]).get(name)
        if origin is not None and origin.is_filling and origin.topic_id == topic.topic_id:  # else `prepare` refuses it
            delete_copy(self._client, name)

    def as_source(self) -> Source:
        """Only for topics that keep their names."""
        return ClusterSource(self._client)

    def move_starts(self, starts: Mapping[TopicPartition, int]) -> list[TopicFailure]:
        here = {self._partition(partition): start for partition, start in starts.items()}
        self._append(
            Piece(partition, self._ends[partition], start, bytearray(gap_batch(start - 1, start, _LONG_AGO_MS)))
            for partition, start in here.items()
            if start > self._ends[partition]
        )
        self._failures += self._appender.flush()
        failed = {each.topic for each in self._failures}
        self._delete_below({partition: start for partition, start in here.items() if partition.topic not in failed})
        return self._take_failures()

    def write(self, pieces: Sequence[Piece]) -> list[TopicFailure]:
        self._append([it._replace(partition=self._partition(it.partition)) for it in pieces] if self._names else pieces)
        return self._take_failures()

    def flush(self) -> list[TopicFailure]:
        self._failures += self._appender.flush()
        return self._take_failures()

    def _name(self, name: str) -> str:
        return self._names.get(name, name)

    def _partition(self, partition: TopicPartition) -> TopicPartition:
        return TopicPartition(self._name(partition.topic), partition.partition)

    def _take_failures(self) -> list[TopicFailure]:
        failures, self._failures = self._failures, []
        return [TopicFailure(self._sources.get(name, name), reason) for name, reason in failures]

    def _provide(self, topic: SourceTopic, known: TopicMetadata, origin: Origin | None) -> str | None:
        """Create a missing topic, or grow one that is being filled. Returns why it cannot take the copy."""
        has, wanted = len(known.partitions), len(topic.ends)
        is_taken = origin is not None and (origin.topic_id != topic.topic_id or not isinstance(origin, Filling))
        if is_taken or has > wanted or (origin is None and 0 < has < wanted):
            return "it is no longer being filled with this topic on the target"
        try:
            if has:
                grow_copy(self._client, known.name, has, wanted)
            elif known.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._create(topic)
            else:
                raise ApiError(known.error, known.name)
        except ApiError as error:
            return refusal_of(error)
        self._client.forget_topics([known.name])
        return None

    def _tails(
        self, counts: Mapping[str, int], refilled: Collection[str]
    ) -> tuple[dict[str, list[Tail]], list[TopicFailure]]:
        """Read the tails of topics with so many partitions, and remember their ends.

        The `refilled` ones may end with the batches of producers, which are compared as a copy would have them.
        """
        partitions = {name: partitions_of(name, count) for name, count in counts.items()}
        found = tails(self._client, [each for own in partitions.values() for each in own])
        ranges = {each: range(tail.start, tail.end) for each, tail in found.items() if each.topic in refilled}
        marks, failures = last_committed(self.as_source(), ranges)
        found |= {each: found[each]._replace(last=marks.get(each)) for each in ranges}
        self._ends |= {partition: tail.end for partition, tail in found.items()}
        return {name: [found[each] for each in own] for name, own in partitions.items()}, failures

    def _append(self, pieces: Iterable[Piece]) -> None:
        listed = list(pieces)
        self._failures += self._appender.append(listed)
        self._ends |= {each.partition: each.end for each in listed}

    def _delete_below(self, starts: Mapping[TopicPartition, int]) -> None:
        """Raise the log starts, for as long as a failover takes."""
        client, began_ms = self._client, self._client.clock.monotonic_ms()
        while starts:
            led, refused = by_leader(client, starts)
            for leader, partitions in led.items():
                refused |= _delete_records(client, leader, {each: starts[each] for each in partitions})
            waited_ms, again = client.clock.monotonic_ms() - began_ms, {}
            for partition, failure in refused.items():
                # The high watermark of a new leader may not have reached the start yet.
                is_early = isinstance(failure, ApiError) and failure.code is ErrorCode.OFFSET_OUT_OF_RANGE
                if (is_early or is_retriable(failure)) and waited_ms < client.failover_timeout_ms:
                    note_wait(client, partition.topic, failure, waited_ms)
                    again[partition] = starts[partition]
                else:
                    self._failures.append(TopicFailure(partition.topic, refusal_text(partition, failure)))
            if starts := again:
                pause(client.clock, client.retry_backoff_ms)
                client.forget_topics({each.topic for each in again})


def _with_progress(found: Sequence[Tail], origin: Filling) -> list[Tail]:
    """Return the tails of a topic's partitions, with the progress that its origin has."""
    checked = zip(found, chain(origin.checked_ends, repeat(0)), strict=False)
    return [tail._replace(complete_ms=origin.complete_ms, checked_end=end) for tail, end in checked]


def _delete_records(
    client: ClusterClient, leader: int, starts: Mapping[TopicPartition, int]
) -> dict[TopicPartition, Failure]:
    """Ask one leader, and return the partitions whose starts it has not moved."""
    try:
        results = delete_records(partial(client.call_broker, leader), starts, client.request_timeout_ms // 2)
    except AuthenticationFailed:
        raise
    except (OSError, ApiError) as error:
        return dict.fromkeys(starts, error)
    return {partition: ApiError(ErrorCode.of(it.error_code)) for partition, it in results.items() if it.error_code}
