"""The coordinator in transaction version 2: bumped epochs, retries, overflow and failover."""

import pytest

from odradek.broker.coordinators.batch_verification import Question
from odradek.broker.coordinators.transactions import records
from odradek.broker.coordinators.transactions.config import TransactionConfig
from odradek.broker.coordinators.transactions.coordinator import ExpectedProducer as Producer
from odradek.broker.coordinators.transactions.partition_adder import PartitionAdder
from odradek.broker.coordinators.transactions.state import MAX_EPOCH
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from tests.support.transaction_coordinator import T0, T1, Cluster, S

LAST = MAX_EPOCH - 1
TIMED_OUT_MS = 71_000


@pytest.fixture
def cluster():
    return Cluster(has_kafka4=True)


def end(cluster, producer, commit):
    """The producer of the next transaction, or the error."""
    answers = []
    cluster.coordinator.end_transaction_with_bump("tx", producer, commit, answers.append)
    (result,) = answers
    return result.error or Producer(result.producer_id, result.producer_epoch)


def begin_at(cluster, epoch):
    producer_id = cluster.init().producer_id
    cluster.coordinator.admin.describe("tx").producer_epoch = epoch
    producer = Producer(producer_id, epoch)
    assert cluster.add(producer, T0) is E.NONE
    return producer


def bumped(producer):
    return Producer(producer.producer_id, producer.producer_epoch + 1)


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("epoch", [0, LAST])
@pytest.mark.parametrize("failover", [None, "before the markers", "after the markers"])
def test_a_retry_gets_the_answer_that_was_lost(cluster, commit, epoch, failover):
    producer = begin_at(cluster, epoch)
    following = end(cluster, producer, commit)
    assert following == (bumped(producer) if epoch == 0 else Producer(producer.producer_id + 1, 0))
    if failover == "before the markers":
        cluster.restart(1)
    assert end(cluster, producer, commit) is E.CONCURRENT_TRANSACTIONS
    assert cluster.add(following, T1) is E.CONCURRENT_TRANSACTIONS
    cluster.deliver_markers()
    assert cluster.markers == [(producer.producer_id, epoch + 1, 2)]
    if failover == "after the markers":
        cluster.restart(1)
    stored = cluster.stored_states()
    assert end(cluster, producer, commit) == following
    assert end(cluster, producer, not commit) is E.INVALID_TXN_STATE
    assert cluster.stored_states() == stored
    assert cluster.add(following, T1) is E.NONE
    assert end(cluster, producer, commit) is (E.PRODUCER_FENCED if epoch == 0 else E.INVALID_PRODUCER_ID_MAPPING)
    assert cluster.state is S.ONGOING


def test_without_an_open_transaction_only_an_abort_is_accepted(cluster):
    producer = Producer(cluster.init().producer_id, 0)
    for _ in range(2):
        assert end(cluster, producer, True) is E.INVALID_TXN_STATE
        assert end(cluster, producer, False) == bumped(producer)
        assert cluster.state is S.COMPLETE_ABORT
        producer = bumped(producer)
    assert cluster.markers == []


def test_a_decision_that_was_not_stored_bumps_the_epoch_once(cluster):
    producer = cluster.begin()
    cluster.log.errors.append(E.NOT_ENOUGH_REPLICAS)
    assert end(cluster, producer, True) is E.COORDINATOR_NOT_AVAILABLE
    assert end(cluster, producer, True) == bumped(producer)


def test_a_producer_goes_on_after_a_timeout_by_aborting(cluster):
    producer = cluster.begin()
    cluster.advance(TIMED_OUT_MS)
    cluster.deliver_markers()
    assert cluster.markers == [(producer.producer_id, 1, 2)]
    assert cluster.add(producer, T0) is E.PRODUCER_FENCED
    assert cluster.end(producer, True) is E.PRODUCER_FENCED
    assert end(cluster, producer, True) is E.INVALID_TXN_STATE
    assert end(cluster, producer, False) == bumped(producer)


def test_a_timeout_at_the_last_epoch_waits_for_a_producer_id(cluster, monkeypatch):
    def none_yet():
        raise ApiError(E.COORDINATOR_LOAD_IN_PROGRESS)

    producer = begin_at(cluster, LAST)
    with monkeypatch.context() as patch:
        patch.setattr(cluster, "next_id", none_yet)
        cluster.advance(TIMED_OUT_MS)
        assert end(cluster, producer, True) is E.COORDINATOR_LOAD_IN_PROGRESS
        assert cluster.state is S.ONGOING
    cluster.advance(10_000)
    cluster.deliver_markers()
    assert cluster.markers == [(producer.producer_id, MAX_EPOCH, 2)]
    assert end(cluster, producer, False) == Producer(producer.producer_id + 1, 0)


def test_a_new_producer_fences_the_old_one(cluster):
    old = cluster.begin()
    assert cluster.init().error is E.CONCURRENT_TRANSACTIONS
    cluster.deliver_markers()
    assert cluster.init().producer_epoch == 2
    assert [end(cluster, old, commit) for commit in (True, False)] == [E.PRODUCER_FENCED] * 2


def test_the_commit_of_a_successor_with_version_1_is_not_taken_for_ones_own(cluster):
    old = Producer(cluster.init().producer_id, 0)
    assert cluster.end(cluster.begin(), True) is E.NONE
    cluster.deliver_markers()
    assert cluster.markers == [(old.producer_id, 1, 0)]
    assert end(cluster, old, True) is E.PRODUCER_FENCED


@pytest.mark.parametrize(("version", "epoch"), [(0, 0), (2, 1)])
def test_a_transaction_that_is_open_when_the_feature_is_enabled_ends_in_either_version(version, epoch):
    cluster = Cluster()
    producer = cluster.begin()
    cluster.has_kafka4 = True
    cluster.restart(1)
    if version == 2:
        assert end(cluster, producer, True) == bumped(producer)
    else:
        assert cluster.end(producer, True) is E.NONE
    cluster.deliver_markers()
    assert cluster.markers == [(producer.producer_id, epoch, version)]
    assert cluster.state is S.COMPLETE_COMMIT
    assert [int.from_bytes(value[:2]) for _, value in cluster.log.entries()] == [0, 0, 1, 1]


def test_a_coordinator_that_has_not_seen_the_feature_yet_finishes_a_rotation(cluster):
    producer = begin_at(cluster, LAST)
    following = end(cluster, producer, True)
    cluster.has_kafka4 = False
    cluster.restart(1)
    cluster.deliver_markers()
    stored = records.decode(*cluster.log.entries()[-1]).metadata
    assert (stored.producer_id, stored.last_producer_id) == (following.producer_id, producer.producer_id)


@pytest.mark.parametrize(("busy", "expected", "attempts"), [(2, E.NONE, 3), (99, E.CONCURRENT_TRANSACTIONS, 6)])
def test_adding_a_partition_is_retried_for_a_limited_time(cluster, busy, expected, attempts):
    asked, verdicts = [], []

    def ask(question):
        asked.append(question.adds_partitions)
        question.answer(E.CONCURRENT_TRANSACTIONS if len(asked) <= busy else E.NONE)

    adder = PartitionAdder(ask, cluster.scheduler, cluster.clock, TransactionConfig())
    adder.add(Question("tx", 1, 0, [T0], verdicts.append))
    for _ in range(200):
        cluster.advance(1)
    assert verdicts == [{T0: expected}]
    assert asked == [True] * attempts
