"""Fetch requests of any shape get the same responses in a group as one by one through the handler pool's entry."""

import contextlib
from collections import Counter
from random import Random

import pytest

from odradek.broker.replication.leader.replica_selector import RACK_AWARE_CLASS
from odradek.broker.security.acl.bindings import ALLOW, LITERAL, Binding, Entry, Pattern
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request, encode_response
from odradek.network.protocol.messages.fetch import (
    FetchPartition,
    FetchRequest,
    FetchTopic,
    ForgottenTopic,
    ReplicaState,
)
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.support.kafka4 import KAFKA4
from tests.support.versions import versions_of
from tests.support.wire import batch, produce_request
from tests.unit.broker.requests.driven import driven_broker

SETTINGS = {
    **KAFKA4,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "transaction.partition.verification.enable": "false",
    "replica.lag.time.max.ms": "3600000",
    "log.retention.ms": "-1",
}
PARTITIONS = 4
T0 = 1_700_000_000_000
UNKNOWN_ID = b"?" * 16
MARKER_TIME = slice(17, 43)  # checksum to max timestamp of a batch


@contextlib.contextmanager
def fetched_broker(directory, has_groups, has_selector):
    """Client "limited" has a quota that caps its responses; it is too large to be exceeded."""
    settings = {**SETTINGS, "replica.selector.class": RACK_AWARE_CLASS} if has_selector else SETTINGS
    with driven_broker(directory, settings, has_groups) as broker:
        grant(broker, "User:follower", Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
        if has_selector:
            broker.context.quotas.on_client("limited", {"consumer_byte_rate": "100000000"})
        yield broker


def grant(broker, user, operation, resource, name):
    binding = Binding(Pattern(resource, name, LITERAL), Entry(user, "*", operation, ALLOW))
    assert broker.context.acls.create_acls([binding]) == [None]


class Topics:
    """A plain topic, one with transactions, one with a follower, and one with a long name that only Ann may read."""

    def __init__(self, broker, random, prefix):
        self.broker, self.random = broker, random
        self.names = self.plain, self.transactional, self.replicated, self.private = [
            prefix + name for name in ("plain", "transactional", "replicated", "p" * 130)
        ]
        self.sequences = Counter()
        for name in self.names:
            broker.create_topic(name, PARTITIONS)
            for user in ("User:ann",) if name == self.private else ("User:ann", "User:bob"):
                grant(broker, user, Operation.READ, ResourceType.TOPIC, name)
        for number in range(PARTITIONS):
            broker.set_leader(self.replicated, number, 2 if number == 3 else 1, [1, 2])
        self.ids = broker.context.metadata_cache.snapshot.topic_ids
        self.name_of = {self.ids[name]: name for name in self.names}

    def write(self):
        random, name, number = self.random, self.random.choice(self.names), self.random.randrange(PARTITIONS)
        values = [bytes(random.choice((0, 30, 300, 300, 9000, 40_000)))] * random.choice((1, 1, 2))
        options = {}
        if name == self.transactional:
            sequence = self.sequences[number]
            options = {"producer_id": 7, "producer_epoch": 0, "base_sequence": sequence, "transactional": True}
            self.sequences[number] += len(values)
        request = produce_request(name, batch(values, timestamps=[T0] * 2, **options), partition=number, acks=1)
        request.transactional_id = "id" if options else None
        self.broker.call(request, 9)
        if options and random.random() < 0.7:
            topics = [WritableTxnMarkerTopic(name=name, partition_indexes=[number])]
            marker = WritableTxnMarker(producer_id=7, transaction_result=random.random() < 0.5, topics=topics)
            self.broker.call(WriteTxnMarkersRequest(markers=[marker]), 1)


class Fetcher:
    """A client that follows its partitions and its session, and makes mistakes. Equal seeds make equal clients."""

    def __init__(self, topics, seed, user, client_id="client", replica_id=-1):
        self.topics, self.user, self.client_id, self.replica_id = topics, user, client_id, replica_id
        self.random = Random(seed)
        self.client = topics.broker.client(user)
        self.offsets = Counter()
        self.restart()

    def restart(self):
        random, topics = self.random, self.topics
        self.version = random.choice((*versions_of(FetchRequest), 11, 12, 13, 15, 16, 17, 18))
        self.session_id, self.epoch = 0, random.choice((0, 0, 0, -1)) if self.version >= 7 else -1
        self.isolation = random.randrange(2)
        names = [topics.replicated] * 6 * (self.replica_id >= 0) + [*topics.names] * 2 + ["unknown"]
        count = random.choice((1, 1, 3, 8, 14))
        self.places = sorted({(random.choice(names), random.choice((0, 0, 1, 1, 2, 3, 99))) for _ in range(count)})
        self.sent = {}

    def send(self):
        random, version = self.random, self.version
        if random.random() < 0.06:
            self.restart()
            version = self.version
        forgotten = [self.places.pop()] if self.epoch > 0 and self.places and random.random() < 0.1 else []
        topics = []
        for name, number in self.places:
            wanted = self.wanted(name, number)
            if self.epoch <= 0 or self.sent.get((name, number)) != wanted:
                self.sent[name, number] = wanted
                if not topics or topics[-1].topic != name:
                    topics.append(FetchTopic(topic=name, topic_id=self.topics.ids.get(name, UNKNOWN_ID)))
                topics[-1].partitions.append(wanted)
        request = FetchRequest(
            max_wait_ms=random.choice((0, 0, 2)), min_bytes=random.choice((1, 1, 5000)), topics=topics,
            max_bytes=random.choice((1 << 20, 1 << 20, 2000)), isolation_level=self.isolation,
            session_id=self.session_id, session_epoch=self.epoch + (self.epoch > 0 and random.random() < 0.03),
            rack_id=random.choice(("", "rack")),
            forgotten_topics_data=[
                ForgottenTopic(topic=name, topic_id=self.topics.ids.get(name, UNKNOWN_ID), partitions=[number])
                for name, number in forgotten
            ],
        )  # fmt: skip
        if version >= 15:
            request.replica_state = ReplicaState(replica_id=self.replica_id)
        else:
            request.replica_id = self.replica_id
        self.header = RequestHeader(request.API_KEY, version, random.randrange(1000), self.client_id)
        frame = encode_request(self.header, request)[4:]
        frame = random.choice((frame,) * 60 + (frame[:-1], frame + b"\0"))
        self.client.send_frame(len(frame).to_bytes(4) + frame)

    def wanted(self, name, number):
        random, offset = self.random, self.offsets[name, number]
        wanted = FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=1 << 20)
        if random.random() < 0.12:
            wanted.fetch_offset = random.choice((0, offset, offset, 1 << 30))
            wanted.current_leader_epoch = random.choice((-1, 0, 1, 5))
            wanted.last_fetched_epoch = random.choice((-1, 0, 1)) if self.version >= 12 else -1
            wanted.partition_max_bytes = random.choice((0, 10, 1000, 1 << 20))
        return wanted

    def receive(self):
        """The response without what differs between brokers: ids, ports and the times of markers. None if closed."""
        frame = self.client.frame()
        if not frame:
            self.client = self.topics.broker.client(self.user)
            self.restart()
            return None
        response = decode_response(self.header, frame[4:])
        assert encode_response(self.header, response) == frame
        self.session_id = response.session_id
        self.epoch = self.epoch + 1 if response.session_id and not response.error_code else min(self.epoch, 0)
        response.session_id = bool(response.session_id)
        for node in response.node_endpoints:
            node.port = 0
        for topic in response.responses:
            topic.topic, topic.topic_id = self.topics.name_of.get(topic.topic_id, topic.topic), UNKNOWN_ID
            for partition in topic.partitions:
                partition.records = self.consume((topic.topic, partition.partition_index), bytearray(partition.records))
        return response

    def consume(self, place, records):
        at = 0
        while at + 27 <= len(records) and (end := at + 12 + int.from_bytes(records[at + 8 : at + 12])) <= len(records):
            offset, is_batch = int.from_bytes(records[at : at + 8]), records[at + 16] == 2
            self.offsets[place] = offset + 1 + (int.from_bytes(records[at + 23 : at + 27]) if is_batch else 0)
            at = end
        at = 0
        while at + 23 <= len(records):
            if records[at + 16] == 2 and records[at + 22] & 0x20:
                memoryview(records)[at:][MARKER_TIME] = bytes(len(records[at:][MARKER_TIME]))
            at += 12 + int.from_bytes(records[at + 8 : at + 12])
        return bytes(records)


def transcript(broker, seed):
    """The responses to seeded turns. The follower has turns of its own, because it moves high watermarks."""
    random = Random(seed)
    topics = Topics(broker, random, f"{seed}-")
    alike, other = seed * 100, seed * 100 + 1
    consumers = [
        *(Fetcher(topics, alike, user) for user in ("User:ann", "User:ann", "User:bob", "User:ann")),
        Fetcher(topics, alike, "User:ann", "limited"),
        *(Fetcher(topics, other + number // 2, "User:ann") for number in range(5)),
        Fetcher(topics, other + 10, "User:bob", replica_id=2),
    ]
    followers = [Fetcher(topics, other + 20, "User:follower", replica_id=2)]
    responses = []
    for _ in range(40):
        for _ in range(random.choice((0, 0, 1, 4))):
            topics.write()
        for fetchers in (followers, followers, consumers):
            for fetcher in fetchers:
                fetcher.send()
            broker.turn(*(fetcher.client for fetcher in fetchers))
            responses += [fetcher.receive() for fetcher in fetchers]
    return responses


@pytest.mark.parametrize("has_selector", [False, True], ids=["plain", "selector and quota"])
def test_a_group_gets_the_responses_of_single_requests(tmp_path, has_selector):
    with (
        fetched_broker(tmp_path / "grouped", True, has_selector) as grouped,
        fetched_broker(tmp_path / "alone", False, has_selector) as alone,
    ):
        seen = []
        for seed in range(3 * has_selector, 3 * has_selector + 3):
            for number, (one, other) in enumerate(zip(transcript(grouped, seed), transcript(alone, seed), strict=True)):
                assert one == other, (seed, number)
                seen += [each for topic in one.responses for each in topic.partitions] if one else []
    assert {ErrorCode(each.error_code).name for each in seen} >= {
        "NONE", "OFFSET_OUT_OF_RANGE", "UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID", "TOPIC_AUTHORIZATION_FAILED",
        "NOT_LEADER_OR_FOLLOWER", "UNKNOWN_LEADER_EPOCH",
    }  # fmt: skip
    assert sum(bool(each.records) for each in seen) > 200
    assert any(each.aborted_transactions for each in seen)
