"""The reader behind a client's or a follower's Fetch requests: its partitions, and which of them it may read."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication.metrics import ReaderWidths as Widths
from odradek.broker.replication.results import (
    CONSUMER_REPLICA_ID,
    FUTURE_REPLICA_ID,
    ClientMetadata,
    FetchParams,
    FetchPartitionData,
    LogReadResult,
)
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.cached_partitions import CachedPartition, Topic
from odradek.broker.requests.fetch.old_consumers import FIRST_VERSION_WITH_ZSTD, OldResponses
from odradek.broker.requests.fetch.parsing import FetchSpec, settings_of
from odradek.broker.requests.fetch.responses import FIRST_VERSION_OF_MAGIC_2, Member, Responses
from odradek.broker.requests.fetch.subscriptions import Reader
from odradek.log.files.file_range import MemoryRange
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.codec.rows import Row
from odradek.network.protocol.errors import ErrorCode
from odradek.network.server.connections.outbox import read_cached

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataSnapshot
    from odradek.broker.requests.context import BrokerContext

ANY_CLIENT = ClientMetadata("", "", "", "", "")
NO_TOPICS: Final[frozenset[str]] = frozenset()
MAX_COPIED_BYTES: Final = 64 << 10
"""A partition's records up to this size are copied into a response: a `sendfile` takes four system calls."""
_MAX_COPIES_BYTES: Final = 8 << 20
"""Into all responses to one read together."""
_CONSUMER_COPY_BYTES: Final = 128 << 10
"""Into one response: about what a socket takes at once, so that a slow consumer's response does not lie in memory."""
_FOLLOWER_COPY_BYTES: Final = 1 << 20
_LOG_END, _HIGH_WATERMARK, _TXN_COMMITTED = FetchIsolation
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


def params_of(asked: FetchSpec, limit: int, client: ClientMetadata) -> FetchParams:
    """The read parameters of a request.

    `limit` bounds the bytes of a consumer's response. Only a replica selector looks at `client`.
    """
    version, max_bytes, min_bytes = asked.version, asked.max_bytes, asked.min_bytes
    is_follower = asked.replica_id >= 0
    if is_follower:
        isolation = _LOG_END
    else:
        isolation = _TXN_COMMITTED if asked.isolation_level == 1 else _HIGH_WATERMARK
        if asked.replica_id == FUTURE_REPLICA_ID:
            isolation = _LOG_END
        if limit < max_bytes:
            max_bytes = limit
    return FetchParams(
        version, asked.replica_id, asked.replica_epoch, asked.max_wait_ms,
        min_bytes if min_bytes < max_bytes else max_bytes, max_bytes, isolation,
        None if is_follower or version < 11 else client,
    )  # fmt: skip


class ClientReader(Reader[CachedPartition]):
    """The reader that serves the Fetch requests of a consumer or a follower.

    Between `is_busy` becoming true and `end`, it belongs to one fetch.
    """

    responses: Responses

    def __init__(self, broker: BrokerContext) -> None:
        super().__init__(broker.replica_manager)
        self.broker = broker
        self.topics: dict[Any, Topic] = {}
        self.size = 0
        self.refused: dict[CachedPartition, LogReadResult] = {}
        self.members: list[Member] = []
        """The requests that get the response."""
        self.is_busy, self.is_closed = True, False
        self.is_broker = False
        self.last_rank = 0
        self._asked: tuple[Any, ...] = ()
        self._identity: tuple[Any, ...] = ()
        self._judged: object = None

    @property
    def width(self) -> int:
        return self.size

    def all_wanted(self) -> Iterator[CachedPartition]:
        return (each for topic in list(self.topics.values()) for each in list(topic.wanted.values()))

    def admit(
        self,
        asked: FetchSpec,
        limit: int,
        client: ClientMetadata | None,
        is_broker: bool,
        snapshot: MetadataSnapshot,
        denied: frozenset[str],
    ) -> None:
        """Take over what holds for the whole request, and decide which partitions may be read.

        There is a `client` only if this broker has a replica selector. The request has no permission for `denied`.
        """
        if (given := (settings_of(asked), limit, client, is_broker)) != self._asked:
            self._asked, self.is_broker = given, is_broker
            self._configure(asked, limit, client, is_broker)
        if (judged := (snapshot.layout_version, denied)) != self._judged:
            self._judged = judged
            self._judge(snapshot, denied)

    def _configure(self, asked: FetchSpec, limit: int, client: ClientMetadata | None, is_broker: bool) -> None:
        """Set the reader's parameters and kind of response from a request.

        Another identity may see other things, so all is read again.
        """
        params = self.params = params_of(asked, limit, client or ANY_CLIENT)
        is_old = params.version < FIRST_VERSION_WITH_ZSTD and params.replica_id < 0
        self.responses = (OldResponses if is_old else Responses)(self.broker, params, is_broker)
        if params.version >= FIRST_VERSION_OF_MAGIC_2:  # a conversion takes ranges
            params.copy_bytes = _FOLLOWER_COPY_BYTES if is_broker else _CONSUMER_COPY_BYTES
        # No selector sends a consumer without a rack to a follower. Without a leader epoch, nothing else would tell it
        # that the leader has changed, and a follower learns of a quiet partition's records half a second late.
        may_stray = client is None and not asked.rack_id and asked.replica_id == CONSUMER_REPLICA_ID
        params.only_leader_without_epoch = may_stray
        identity = (
            params.version, params.replica_id, params.replica_epoch, params.isolation, may_stray, client, is_broker,
        )  # fmt: skip
        if identity != self._identity:
            self._identity, self._judged = identity, None
            for each in self.all_wanted():
                each.stop()
                each.topic.standing = None

    def put(self, topic: Topic, row: Row) -> CachedPartition:
        """Add a partition to the reader, or update it, from its row in a request."""
        number, epoch, offset, last_epoch, start, most, _, _ = row
        data = _new(FetchPartitionData, (topic.id, offset, start, most, epoch, last_epoch))
        if (wanted := topic.wanted.get(number)) is None:
            self.size += 1
            self.last_rank += 1
            wanted = topic.wanted[number] = CachedPartition(self, self.last_rank, topic, number)
            self._judged = topic.standing = None
        elif wanted.entry is not None:
            wanted.entry = wanted.partition, data
            self.marked[wanted] = None
        wanted.row, wanted.data = row, data
        return wanted

    def drop(self, wanted: CachedPartition) -> None:
        wanted.stop()
        del wanted.topic.wanted[wanted.key.partition]
        wanted.topic.by_row.pop(wanted.row, None)
        self.refused.pop(wanted, None)
        self.size -= 1
        self._judged = wanted.topic.standing = None

    def _judge(self, snapshot: MetadataSnapshot, denied: frozenset[str]) -> None:
        widths: Counter[str] = Counter()
        for key, topic in list(self.topics.items()):
            if not topic.wanted:
                del self.topics[key]
                continue
            name = topic.name
            known = None if name is None or name in denied else snapshot.topics.get(name, ())
            if (standing := (name, None if known is None else len(known))) != topic.standing:
                topic.standing = standing
                self._admit_topic(topic, known)
            if name is not None and topic.readable:
                widths[name] += topic.readable
        self.widths = Widths(widths) if widths else None

    def _admit_topic(self, topic: Topic, known: Container[int] | None) -> None:
        if topic.name is None:
            error = ErrorCode.UNKNOWN_TOPIC_ID
        else:
            error = ErrorCode.TOPIC_AUTHORIZATION_FAILED if known is None else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        refusal, topic.readable = LogReadResult(error), len(topic.wanted)
        for number, each in topic.wanted.items():
            if known is None or number not in known:
                each.stop()
                self.refused[each] = refusal
                topic.readable -= 1
            elif each.entry is None:
                self.refused.pop(each, None)
                each.partition = _new(TopicPartition, (topic.name, number))
                each.entry, self.marked[each] = (each.partition, each.data), None

    def respond(self) -> None:
        """Send what has been found to the requests of this fetch.

        Records that are small and in the page cache become bytes. The others stay ranges until they are sent.
        """
        members, results, self.members = self.members, list(self.found.values()), []
        room, has_ranges = self.params.copy_bytes, False
        try:
            if len(members) > 1:
                room = min(room, _MAX_COPIES_BYTES // len(members))
            for result in results:
                if not (size := result.size):
                    continue
                if size <= room and (type(result.records) is bytearray or _load(result)):
                    room -= size
                    continue
                if type(result.records) is bytearray:
                    result.records = MemoryRange([(memoryview(result.records), None)])
                has_ranges = True
            self.respond_to(members)
        except Exception as error:
            has_ranges = True
            self._fail(members, error)
        if has_ranges or self.found:  # what a quota has withheld is not kept either
            for result in results:
                if result.size:
                    result.release()

    def respond_to(self, members: list[Member]) -> None:
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        members, self.members = self.members, []
        self._fail(members, error)

    def _fail(self, members: list[Member], error: Exception) -> None:
        self.manager.delayed.fetch.waiting.pop(self, None)
        self.close()
        self.end()
        for request, _, session in members:
            session.give_up()
            fail_request(request, self.broker, error)

    def end(self) -> None:
        """Release the reader from its fetch. That precedes the response, after which the next fetch may come."""
        self.is_busy = False
        if self.is_closed:
            self.dispose()

    def close(self) -> None:
        """Close the reader to further fetches, and dispose of it once no fetch uses it.

        Lock-free: this thread or the fetch sees the other's flag, and both may.
        """
        self.is_closed = True
        if not self.is_busy:
            self.dispose()

    def dispose(self) -> None:
        """Cancel the reader's wait, and stop its subscriptions.

        It also breaks the cycles of references, so that the memory is free without a garbage collection.
        """
        self.cancel()
        for each in self.all_wanted():
            each.stop()
        for topic in list(self.topics.values()):
            topic.wanted, topic.by_row = {}, {}
        self.topics, self.refused = {}, {}


def _load(result: LogReadResult) -> bool:
    """Replace a range by its bytes, unless it is large or the read would wait for a disk."""
    records = result.records
    if result.size > MAX_COPIED_BYTES or (data := read_cached(records.fd, records.position, result.size)) is None:
        return False
    result.records = data
    records.release()
    return True
