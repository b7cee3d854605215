"""The markers of one WriteTxnMarkers request, which share their appends."""

import errno
import itertools
from types import SimpleNamespace

import pytest

from odradek.broker.api import write_txn_markers
from odradek.broker.coordinators.groups.group_offsets import Committer, OffsetAndMetadata, TransactionalProducer
from odradek.broker.replication.leader.isr_changes import update_follower
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import FetchParams, FetchPartitionData
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.records.append_types import AppendOrigin
from odradek.log.segments.segment import LogSegment
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.support.appends import append_to_partition
from tests.support.fetches import fetch_from
from tests.support.polling import eventually
from tests.support.wire import batch, fresh_name
from tests.unit.broker.requests.driven import driven_broker

PRODUCERS = itertools.count(1)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    settings = {"transaction.partition.verification.enable": "false"}
    with driven_broker(tmp_path_factory.mktemp("markers"), settings) as running:
        yield running


@pytest.fixture
def tp(broker):
    name = fresh_name()
    broker.create_topic(name)
    return TopicPartition(name, 0)


@pytest.fixture
def offsets(broker):
    """The partition of the group "group"."""
    return TopicPartition(OFFSETS_TOPIC, broker.context.group_coordinator.partition_for("group"))


def marker(producer, tp, *, commit=True, epoch=0):
    topics = [WritableTxnMarkerTopic(name=tp.topic, partition_indexes=[tp.partition])]
    return WritableTxnMarker(producer_id=producer, producer_epoch=epoch, transaction_result=commit, topics=topics)


def send(broker, *markers):
    """Returns a list that gets the response."""
    responses = []
    call = SimpleNamespace(
        broker=broker.context,
        request=WriteTxnMarkersRequest(markers=list(markers)),
        connection=broker.client("User:admin").end.info,
        exempt=lambda: None,
        is_gone=False,
        respond=responses.append,
    )
    write_txn_markers.handle(call)
    broker.context.action_queue.run()
    return responses


def errors_of(responses):
    eventually(lambda: responses, "the response")
    return [each.topics[0].partitions[0].error_code for each in responses[0].markers]


def begin(broker, tp, epoch=0):
    producer = next(PRODUCERS)
    data = batch([b"v"], producer_id=producer, producer_epoch=epoch, base_sequence=0, transactional=True)
    append_to_partition(broker.partition(*tp), data, AppendOrigin.COORDINATOR)
    return producer


def replicate(broker, tp):
    partition = broker.partition(*tp)
    end = partition.log.local.end
    update_follower(partition, partition.remote_replicas[2], end, 0, 0, end.message_offset, -1)


def test_a_fenced_marker_fails_alone_and_the_others_wait_for_the_follower(broker, tp):
    broker.set_leader(*tp, 1, [1, 2])
    first, fenced, repeated = begin(broker, tp), begin(broker, tp, epoch=1), begin(broker, tp)
    aborts = [marker(repeated, tp, commit=False)] * 2
    responses = send(broker, marker(first, tp), marker(fenced, tp), *aborts)
    assert not responses
    replicate(broker, tp)
    assert errors_of(responses) == [E.NONE, E.INVALID_PRODUCER_EPOCH, E.NONE]
    log = broker.partition(*tp).log
    assert (log.log_end_offset, log.last_stable_offset) == (6, 1)
    assert log.active_segment.aborted_txns(0, 6)[0] == [(repeated, 2, 4, 1)]


def test_a_failed_search_for_the_last_stable_offset_keeps_no_marker_waiting(broker, tp, monkeypatch):
    broker.set_leader(*tp, 1, [1, 2])
    first, _ = begin(broker, tp), begin(broker, tp)
    replicate(broker, tp)
    params, fetched = FetchParams(12, -1, -1, 60_000, 1, 1000, FetchIsolation.TXN_COMMITTED), []
    wanted = FetchPartitionData(broker.partition(*tp).topic_id, 0, -1, 1000, -1)
    fetch_from(broker.context.replica_manager, params, [(tp, wanted)], fetched.extend)
    responses = send(broker, marker(first, tp))
    assert not fetched

    def without_descriptors(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(LogSegment, "position_of", without_descriptors)
    replicate(broker, tp)
    assert errors_of(responses) == [E.NONE]
    assert [result.error for _, result in fetched] == [E.KAFKA_STORAGE_ERROR]


@pytest.mark.parametrize("commit", [True, False])
@pytest.mark.parametrize("is_acknowledged", [True, False])
def test_a_marker_whose_request_hangs_does_not_decide_the_next_transaction(
    broker, tp, offsets, monkeypatch, commit, is_acknowledged
):
    service, producer = broker.context.group_coordinator.offsets, next(PRODUCERS)
    append, acknowledgements = Partition.append_run, []

    def commit_offset(offset):
        values = {tp: OffsetAndMetadata(offset, commit_timestamp=broker.context.clock.wall_ms())}
        service.commit_in_transaction(Committer("group"), TransactionalProducer(producer, 0, "tx"), values, len)

    def stored():
        return [service.fetch("group", [tp], is_stable)[1][tp] for is_stable in (False, True)]

    def hang(partition, run):
        """Meanwhile the coordinator repeats the marker, and the next transaction begins."""
        if partition.topic_partition == tp:
            assert errors_of(send(broker, marker(producer, offsets, commit=commit))) == [E.NONE]
            with monkeypatch.context() as patch:
                if not is_acknowledged:
                    commits = broker.context.group_coordinator._commits
                    patch.setattr(commits, "_on_written", lambda *arguments: acknowledgements.append(arguments))
                commit_offset(2)
        return append(partition, run)

    commit_offset(1)
    monkeypatch.setattr(Partition, "append_run", hang)
    responses = send(broker, marker(producer, offsets, commit=commit), marker(next(PRODUCERS), tp))
    assert errors_of(responses) == [E.NONE] * 2
    latest, stable = stored()
    assert (latest.value.offset, stable.error) == (1 if commit else -1, E.UNSTABLE_OFFSET_COMMIT)
    for arguments in acknowledgements:
        broker.context.group_coordinator._commits._on_written(*arguments)
    assert errors_of(send(broker, marker(producer, offsets))) == [E.NONE]
    assert [each.value.offset for each in stored()] == [2, 2]
