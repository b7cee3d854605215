"""A producer of transaction version 2 that sends raw requests."""

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.end_txn import EndTxnRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
)
from tests.support import wire
from tests.support.coordinators import GROUP, TRANSACTION
from tests.support.polling import eventually

RETRIABLE = {
    E.CONCURRENT_TRANSACTIONS,
    E.COORDINATOR_LOAD_IN_PROGRESS,
    E.COORDINATOR_NOT_AVAILABLE,
    E.NOT_COORDINATOR,
    E.NOT_ENOUGH_REPLICAS,
    E.NOT_LEADER_OR_FOLLOWER,
}


def settled(send):
    """The first answer whose `error_code` is not one to retry."""
    answers = []

    def is_settled():
        answers.append(send())
        return answers[-1].error_code not in RETRIABLE

    eventually(is_settled, lambda: f"a final answer instead of {answers[-1]}")
    return answers[-1]


class RawProducer:
    """`epoch` changes only when a test sets it, so that requests can be repeated."""

    def __init__(self, client, name=None, timeout_ms=60_000):
        self.client, self.name = client, name or wire.fresh_name("tx")
        answer = self.ask(InitProducerIdRequest(transactional_id=self.name, transaction_timeout_ms=timeout_ms))
        assert answer.error_code == 0
        self.id, self.epoch = answer.producer_id, answer.producer_epoch

    @property
    def ids(self):
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def ask(self, request, version=None):
        return settled(lambda: self.client.call_coordinator(self.name, TRANSACTION, request, max_version=version))

    def produce(self, topic, value, sequence=0, version=12):
        records = wire.batch(
            [value], transactional=True, producer_id=self.id, producer_epoch=self.epoch, base_sequence=sequence
        )
        request = wire.produce_request(topic, records)
        request.transactional_id = self.name

        def send():
            return self.client.call_leader(topic, 0, request, max_version=version).responses[0].partition_responses[0]

        return settled(send).error_code

    def commit_offset(self, group, offset, version, *, name="", topic_id=bytes(16), **member):
        partition = TxnOffsetCommitRequestPartition(committed_offset=offset, committed_metadata="")
        topic = TxnOffsetCommitRequestTopic(name=name, topic_id=topic_id, partitions=[partition])
        request = TxnOffsetCommitRequest(**self.ids, group_id=group, topics=[topic], **member)

        def send():
            (answer,) = self.client.call_coordinator(group, GROUP, request, max_version=version).topics
            assert (answer.topic_id == topic_id) if version >= 6 else (answer.name == name)
            return answer.partitions[0]

        return settled(send).error_code

    def end(self, commit, version=5):
        """The error, and the producer id and epoch of the next transaction."""
        answer = self.ask(EndTxnRequest(**self.ids, committed=commit), version)
        return answer.error_code, answer.producer_id, answer.producer_epoch

    def finish(self, commit):
        assert self.end(commit) == (E.NONE, self.id, self.epoch + 1)
        self.epoch += 1

    def describe(self):
        request = DescribeTransactionsRequest(transactional_ids=[self.name])
        return settled(lambda: self.client.call_coordinator(self.name, TRANSACTION, request).transaction_states[0])

    def wait_for(self, state):
        eventually(lambda: self.describe().transaction_state == state, f"the state {state}")
