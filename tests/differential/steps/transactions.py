"""Transactions of versions 1 and 2. All producers have the same transactional id, so each fences the others."""

import contextlib
import threading
from dataclasses import dataclass, field

from odradek.network.protocol.messages import add_partitions_to_txn, list_offsets, txn_offset_commit
from odradek.network.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from odradek.network.protocol.messages.describe_producers import DescribeProducersRequest, TopicRequest
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest
from tests.differential.brokers import TIMEOUT_MS
from tests.differential.session import WAIT_S
from tests.differential.steps.offsets import by_topic, committer, named
from tests.reference.kraft import KraftBroker
from tests.support import wire
from tests.support.polling import eventually

_KAFKA_WRITE = threading.Lock()


@dataclass
class Producer:
    version: int
    id: int = -1
    epoch: int = -1
    sequences: dict = field(default_factory=dict)

    def take(self, response):
        if not response.error_code and (response.producer_id, response.producer_epoch) != (self.id, self.epoch):
            self.id, self.epoch, self.sequences = response.producer_id, response.producer_epoch, {}


def _identity(session, producer, epochs_ago=0):
    epoch = max(producer.epoch - epochs_ago, 0) if producer.id >= 0 else -1
    return {"transactional_id": session.name("t"), "producer_id": producer.id, "producer_epoch": epoch}


def _write(session, request, version):
    """Send a transactional write. Kafka gets one at a time: it verifies concurrent writes in a batch, and chooses the
    errors of all by the version of one."""
    with _KAFKA_WRITE if isinstance(session.broker, KraftBroker) else contextlib.nullcontext():
        return session.ask(request, version)


def _initialized(step):
    """A step that takes a producer's name, and does nothing if that producer has no id."""

    def run(session, producer, **options):
        found = session.producers.get(producer)
        if found is not None and found.id >= 0:
            step(session, found, **options)

    return run


def init_producer(session, producer, version):
    """A new producer of transactions version 1 or 2."""
    made = session.producers[producer] = Producer(version)
    made.take(session.ask(InitProducerIdRequest(**_identity(session, made), transaction_timeout_ms=TIMEOUT_MS), 5))


@_initialized
def bump_epoch(session, producer, epochs_ago=0):
    request = InitProducerIdRequest(**_identity(session, producer, epochs_ago), transaction_timeout_ms=TIMEOUT_MS)
    producer.take(session.ask(request, 5))


@_initialized
def produce(session, producer, partition, adds=True, epochs_ago=0, skips=0):
    """One record. Version 1 first `adds` the partition. `skips` is added to the sequence number."""
    ((topic, (number,)),) = by_topic(partition)
    identity = _identity(session, producer, epochs_ago)
    if producer.version == 1 and adds:
        topics = [add_partitions_to_txn.AddPartitionsToTxnTopic(name=session.name(topic), partitions=[number])]
        fields = {f"v3_and_below_{name}": value for name, value in {**identity, "topics": topics}.items()}
        session.ask(add_partitions_to_txn.AddPartitionsToTxnRequest(**fields), 3)
    sequence = max(producer.sequences.get(partition, 0) + skips, 0)
    records = wire.batch(
        [b"v"],
        producer_id=producer.id,
        producer_epoch=identity["producer_epoch"],
        base_sequence=sequence,
        transactional=True,
    )
    request = wire.produce_request(session.name(topic), records, partition=number)
    request.transactional_id = identity["transactional_id"]
    response = _write(session, request, 10 + producer.version)
    if not response.responses[0].partition_responses[0].error_code:
        producer.sequences[partition] = sequence + 1


@_initialized
def send_offsets(session, producer, slot, partitions, offset, adds=True, by_id=False, epochs_ago=0):
    """Version 1 first `adds` the group. `epochs_ago` is the member's."""
    identity = _identity(session, producer)
    if producer.version == 1 and adds:
        session.ask(AddOffsetsToTxnRequest(**identity, group_id=session.group), 3)
    version = 3 if producer.version == 1 else 5 + by_id
    kind = txn_offset_commit.TxnOffsetCommitRequestPartition
    topics = [
        txn_offset_commit.TxnOffsetCommitRequestTopic(
            **named(session, topic, version == 6),
            partitions=[kind(partition_index=n, committed_offset=offset, committed_metadata="") for n in numbers],
        )
        for topic, numbers in by_topic(partitions)
    ]
    member_id, instance, epoch = committer(session, slot, epochs_ago)
    member = {"member_id": member_id, "group_instance_id": instance, "generation_id": epoch}
    request = txn_offset_commit.TxnOffsetCommitRequest(**identity, **member, group_id=session.group, topics=topics)
    _write(session, request, version)


@_initialized
def end_transaction(session, producer, commits, epochs_ago=0):
    request = EndTxnRequest(**_identity(session, producer, epochs_ago), committed=commits)
    response = session.ask(request, 3 + producer.version)
    if producer.version == 2:
        producer.take(response)


def inspect_transactions(session, topic):
    """The user lists and describes the transaction, and the producers of a topic."""
    session.ask(ListTransactionsRequest(transactional_id_pattern=session.name("t")), 2)
    session.ask(DescribeTransactionsRequest(transactional_ids=[session.name("t")]), 0)
    session.ask(DescribeProducersRequest(topics=[TopicRequest(name=session.name(topic), partition_indexes=[0])]), 0)


def show(session):
    """Wait for the markers, then show the transaction and each partition's last stable offset and end."""

    def finished():
        (state,) = session.admin(
            DescribeTransactionsRequest(transactional_ids=[session.name("t")]), 0
        ).transaction_states
        return None if state.transaction_state.startswith("Prepare") else state

    session.show("transaction", eventually(finished, "the end of the transaction", WAIT_S))
    topics = [
        list_offsets.ListOffsetsTopic(
            name=session.name(topic),
            partitions=[list_offsets.ListOffsetsPartition(partition_index=n, timestamp=-1) for n in range(count)],
        )
        for topic, count in session.partitions.items()
        if count
    ]
    for isolation, what in enumerate(("ends", "stable")):
        response = session.admin(
            list_offsets.ListOffsetsRequest(replica_id=-1, isolation_level=isolation, topics=topics), 7
        )
        session.show(
            what,
            {f"{t.name[-1]}{p.partition_index}": p.offset for t in response.topics for p in t.partitions if p.offset},
        )
