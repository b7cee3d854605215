"""An Odradek cluster as the target of a copy. Its topics are marked as being filled until they are opened."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import chain, repeat

from odradek.client.admin.origins import Origin, read_origins, require_filling, write_origins
from odradek.client.admin.topics import described_topics
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.routing import Failure, is_retriable, note_wait
from odradek.copying.copier.appender import PieceAppender, by_leader, refusal_text
from odradek.copying.copier.cluster_source import tails
from odradek.copying.copier.sides import Piece, SourceTopic, Tail, TopicFailure
from odradek.copying.topics import grow_copy
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata, TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages import delete_records
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.socket_wrappers import AuthenticationFailed
from odradek.reporting.plurals import counted
from odradek.timer.clock import Clock, pause

_CURE = "delete it there, or leave it out"
_HAS_RECORDS = f"it has other records on the target; {_CURE}"
_LONG_AGO_MS = 0
"""The time of the batch that takes an empty log to its start. The records then begin a segment, and that batch goes."""


class ClusterTarget:
    """See `Target`. Raises CommandError at once if a broker cannot take a copy.

    `create` creates a missing topic under its name here, which `names` has if it differs. It may raise ApiError.
    """

    keeps_earlier_copies = False

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        create: Callable[[SourceTopic], object],
        names: Mapping[str, str] | None = None,
    ) -> None:
        require_filling(client)
        self._client = client
        self._clock = clock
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
        known = described_topics(self._client, self._clock, sorted(wanted), self._client.failover_timeout_ms)
        present = [name for name in wanted if known[name].partitions]
        origins = read_origins(self._client, present)
        used = self._with_records({name: len(known[name].partitions) for name in present if name not in origins})
        reasons = {}
        for name, topic in wanted.items():
            if reason := _HAS_RECORDS if name in used else self._provide(topic, known[name], origins.get(name)):
                reasons[name] = reason
        marks = {
            name: Origin(topic.topic_id, None, self._clock.wall_ms())
            for name, topic in wanted.items()
            if name not in origins and name not in reasons
        }
        reasons |= _reasons(write_origins(self._client, marks))
        found = self._tails({name: len(topic.ends) for name, topic in wanted.items() if name not in reasons})
        raced = [name for name in marks if any(each.end for each in found.get(name, ()))]
        write_origins(self._client, dict.fromkeys(raced))
        reasons |= dict.fromkeys(raced, _HAS_RECORDS)
        origins |= marks
        return {
            topic.name: TopicFailure(topic.name, reasons[name])
            if name in reasons
            else _with_progress(found[name], origins[name])
            for name, topic in wanted.items()
        }

    def discard(self, topic: SourceTopic, partitions: Collection[int]) -> None:
        """Delete the whole topic, since the replicas of one partition cannot be made to forget committed offsets."""
        client, name = self._client, self._name(topic.name)
        self._failures += self._appender.flush()
        origin = read_origins(client, [name]).get(name)
        if origin is None or not origin.is_filling or origin.topic_id != topic.topic_id:
            return  # `prepare` refuses it
        timeout_ms = client.failover_timeout_ms
        request = DeleteTopicsRequest(topics=[DeleteTopicState(name=name)], topic_names=[name], timeout_ms=timeout_ms)
        (result,) = client.call_controller(request, timeout_ms + client.request_timeout_ms).responses
        if result.error_code not in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            reason = describe(result.error_code, result.error_message)
            raise CommandError(f"cannot delete topic {name} on the target in order to copy it afresh: {reason}")
        self._await_deletion(name)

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

    def note_progress(self, origins: Mapping[str, Origin]) -> None:
        """Store how far these copies have got, for `prepare` to return. A refusal leaves what was stored before."""
        write_origins(self._client, {self._name(name): origin for name, origin in origins.items()})

    def open(self, topics: Iterable[SourceTopic]) -> list[TopicFailure]:
        """Open these topics to producers, at the ends that they have here. Returns those that stay closed."""
        failures, origins = self.flush(), {}
        for topic in topics:
            if all(each.topic != topic.name for each in failures):
                name = self._name(topic.name)
                ends = tuple(self._ends[TopicPartition(name, number)] for number in range(len(topic.ends)))
                origins[name] = Origin(topic.topic_id, ends)
        self._failures += map(TopicFailure._make, _reasons(write_origins(self._client, origins)).items())
        return failures + self._take_failures()

    def _name(self, name: str) -> str:
        return self._names.get(name, name)

    def _partition(self, partition: TopicPartition) -> TopicPartition:
        return TopicPartition(self._name(partition.topic), partition.partition)

    def _take_failures(self) -> list[TopicFailure]:
        failures, self._failures = self._failures, []
        return [TopicFailure(self._sources.get(name, name), reason) for name, reason in failures]

    def _provide(self, topic: SourceTopic, known: TopicMetadata, origin: Origin | None) -> str | None:
        """Create or grow a topic that has no other records. Returns why it cannot take the copy, if it cannot."""
        has, wanted = len(known.partitions), len(topic.ends)
        if origin is not None and origin.topic_id != topic.topic_id:
            return f"it is the copy of another topic on the target, as after a recreation at the source; {_CURE}"
        if origin is not None and not origin.is_filling:
            return f"its copy has been opened to producers; {_CURE}"
        if has > wanted:
            return f"it has {counted(has, 'partition')} on the target, but {wanted} at the source; {_CURE}"
        try:
            if has:
                grow_copy(self._client, known.name, has, wanted)
            elif known.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                self._create(topic)
            else:
                raise ApiError(known.error, known.name)
        except ApiError as error:
            return _reasons({topic.name: error})[topic.name]
        self._client.forget_topics([known.name])
        return None

    def _with_records(self, counts: Mapping[str, int]) -> set[str]:
        """Return those of the topics that have ever had a record."""
        return {name for name, found in self._tails(counts).items() if any(each.end for each in found)}

    def _tails(self, counts: Mapping[str, int]) -> dict[str, list[Tail]]:
        """Read the tails of topics with so many partitions, and remember their ends."""
        partitions = {name: [TopicPartition(name, number) for number in range(count)] for name, count in counts.items()}
        found = tails(self._client, [each for own in partitions.values() for each in own])
        self._ends |= {partition: tail.end for partition, tail in found.items()}
        return {name: [found[each] for each in own] for name, own in partitions.items()}

    def _append(self, pieces: Iterable[Piece]) -> None:
        listed = list(pieces)
        self._failures += self._appender.append(listed)
        self._ends |= {each.partition: each.end for each in listed}

    def _delete_below(self, starts: Mapping[TopicPartition, int]) -> None:
        """Raise the log starts, for as long as a failover takes."""
        client, began_ms = self._client, self._clock.monotonic_ms()
        while starts:
            led, refused = by_leader(client, starts)
            for leader, partitions in led.items():
                refused |= _delete_records(client, leader, {each: starts[each] for each in partitions})
            waited_ms, again = self._clock.monotonic_ms() - began_ms, {}
            for partition, failure in refused.items():
                # The high watermark of a new leader may not have reached the start yet.
                is_early = isinstance(failure, ApiError) and failure.code is ErrorCode.OFFSET_OUT_OF_RANGE
                if (is_early or is_retriable(failure)) and waited_ms < client.failover_timeout_ms:
                    note_wait(client, partition.topic, failure, waited_ms)
                    again[partition] = starts[partition]
                else:
                    self._failures.append(TopicFailure(partition.topic, refusal_text(partition, failure)))
            if starts := again:
                pause(self._clock, client.retry_backoff_ms)
                client.forget_topics({each.topic for each in again})

    def _await_deletion(self, name: str) -> None:
        """Wait until no broker lists the topic, or `prepare` could take it for present."""
        client, deadline = self._client, self._clock.monotonic_ms() + self._client.failover_timeout_ms
        request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=False)
        for broker in client.metadata([]).brokers:
            while ClusterMetadata.of(client.call_broker(broker, request)).topics[name].partitions:
                if self._clock.monotonic_ms() >= deadline:
                    raise CommandError(f"broker {broker} of the target still lists the deleted topic {name}")
                pause(self._clock, client.retry_backoff_ms)
        client.forget_topics([name])


def _with_progress(found: Sequence[Tail], origin: Origin) -> list[Tail]:
    """Return the tails of a topic's partitions, with what `note_progress` has stored."""
    checked = zip(found, chain(origin.checked_ends, repeat(0)), strict=False)
    return [tail._replace(complete_ms=origin.complete_ms, checked_end=end) for tail, end in checked]


def _delete_records(
    client: ClusterClient, leader: int, starts: Mapping[TopicPartition, int]
) -> dict[TopicPartition, Failure]:
    """Ask one leader, and return the partitions whose starts it has not moved."""
    topics: dict[str, list[delete_records.DeleteRecordsPartition]] = {}
    for (name, number), start in starts.items():
        topics.setdefault(name, []).append(delete_records.DeleteRecordsPartition(partition_index=number, offset=start))
    listed = [delete_records.DeleteRecordsTopic(name=name, partitions=own) for name, own in topics.items()]
    request = delete_records.DeleteRecordsRequest(topics=listed, timeout_ms=client.request_timeout_ms // 2)
    try:
        response = client.call_broker(leader, request)
    except AuthenticationFailed:
        raise
    except (OSError, ApiError) as error:
        return dict.fromkeys(starts, error)
    return {
        TopicPartition(topic.name, each.partition_index): ApiError(ErrorCode.of(each.error_code))
        for topic in response.topics
        for each in topic.partitions
        if each.error_code
    }


def _reasons(refusals: Mapping[str, ApiError]) -> dict[str, str]:
    return {name: f"the target refuses it: {describe(each.code, each.message)}" for name, each in refusals.items()}
