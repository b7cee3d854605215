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
from odradek.broker.replication.waiting.reader import Reader, Subscription
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.responses import Member, Responses
from odradek.broker.requests.fetch.wire import Asked, settings_of
from odradek.broker.requests.fetch_session_cache import PartitionKey
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataSnapshot
    from odradek.broker.requests.context import BrokerContext

ANY_CLIENT = ClientMetadata("", "", "", "", "")
NO_TOPICS: Final[frozenset[str]] = frozenset()
_LOG_END, _HIGH_WATERMARK, _TXN_COMMITTED = FetchIsolation
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


def params_of(asked: Asked, limit: int, client: ClientMetadata) -> FetchParams:
    """`limit` bounds the bytes of a consumer's response. Only a replica selector looks at `client`."""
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


class Topic:
    """A reader's partitions of one topic. The name is None while its id is unknown."""

    __slots__ = ("by_row", "id", "name", "readable", "standing", "wanted")

    def __init__(self, name: str | None, topic_id: bytes) -> None:
        self.name, self.id = name, topic_id
        self.wanted: dict[int, Wanted] = {}
        self.by_row: dict[bytes, Wanted] = {}
        """Only a connection's reader uses it."""
        self.standing: object = None
        """What decided which of the partitions may be read."""
        self.readable = 0


class Wanted(Subscription):
    """A subscription with what its requests ask for, and what its responses have said."""

    __slots__ = ("data", "encoded", "high_watermark", "key", "log_start_offset", "result", "row", "topic")

    data: FetchPartitionData
    result: LogReadResult
    """Of a connection's reader: the last result without records. `encoded` is its part of a response."""

    def __init__(self, reader: ClientReader, rank: int, topic: Topic, number: int) -> None:
        super().__init__(reader, rank)
        self.topic = topic
        self.key = _new(PartitionKey, (topic.name, topic.id, number))
        self.high_watermark = self.log_start_offset = -1
        self.row = self.encoded = b""


class ClientReader(Reader[Wanted]):
    """Between `is_busy` becoming true and `end`, it belongs to one fetch."""

    responses: Responses

    def __init__(self, broker: BrokerContext) -> None:
        super().__init__(broker.replica_manager)
        self.broker = broker
        self.topics: dict[Any, Topic] = {}
        self.size = 0
        self.refused: dict[Wanted, LogReadResult] = {}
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

    def all_wanted(self) -> Iterator[Wanted]:
        return (each for topic in list(self.topics.values()) for each in list(topic.wanted.values()))

    def configure(self, asked: Asked, limit: int, client: ClientMetadata | None, is_broker: bool) -> None:
        """Take over what holds for the whole request. Another identity may see other things, so all is read again.

        There is a `client` only if this broker has a replica selector.
        """
        given = settings_of(asked), limit, client, is_broker
        if given == self._asked:
            return
        self._asked, self.is_broker = given, is_broker
        params = self.params = params_of(asked, limit, client or ANY_CLIENT)
        self.responses = Responses(self.broker, params.version, params.replica_id, is_broker)
        params.copy_bytes = 0 if self.responses.is_old else self.responses.copy_bytes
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

    def put(self, topic: Topic, number: int, data: FetchPartitionData) -> Wanted:
        """The request asks this of a partition."""
        if (wanted := topic.wanted.get(number)) is None:
            self.size += 1
            self.last_rank += 1
            wanted = topic.wanted[number] = Wanted(self, self.last_rank, topic, number)
            self._judged = topic.standing = None
        elif wanted.entry is not None:
            wanted.entry = wanted.entry[0], data
            self.marked[wanted] = None
        wanted.data = data
        return wanted

    def drop(self, wanted: Wanted) -> None:
        wanted.stop()
        del wanted.topic.wanted[wanted.key.partition]
        wanted.topic.by_row.pop(wanted.row, None)
        self.refused.pop(wanted, None)
        self.size -= 1
        self._judged = wanted.topic.standing = None

    def admit(self, snapshot: MetadataSnapshot, denied: frozenset[str]) -> None:
        """Decide which partitions may be read. `denied` are the topics that this request has no permission for."""
        judged = snapshot.layout_version, denied
        if judged == self._judged:
            return
        self._judged = judged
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
                each.entry, self.marked[each] = (_new(TopicPartition, (topic.name, number)), each.data), None

    def respond(self) -> None:
        members, results, self.members = self.members, list(self.found.values()), []
        try:
            self.respond_to(members)
        except Exception as error:
            self._fail(members, error)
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
        """The fetch needs the reader no more. That precedes its response, after which the next one may come."""
        self.is_busy = False
        if self.is_closed:
            self.dispose()

    def close(self) -> None:
        """No further fetch may use it. Lock-free: this thread or the fetch sees the other's flag, and both may."""
        self.is_closed = True
        if not self.is_busy:
            self.dispose()

    def dispose(self) -> None:
        """It also breaks the cycles of references, so that the memory is free without a garbage collection."""
        self.cancel()
        for each in self.all_wanted():
            each.stop()
        for topic in list(self.topics.values()):
            topic.wanted, topic.by_row = {}, {}
        self.topics, self.refused = {}, {}
