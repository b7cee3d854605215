"""Only its cost takes a Produce request off the event loop, and no costly work holds a lock that the loop needs."""

import contextlib
import queue
import threading
from dataclasses import replace

import pytest

from odradek.broker.requests.contract import LOOP
from odradek.broker.requests.produce import admission, responses
from odradek.log.partition.local.access import LogAccess
from odradek.log.records import budget
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.validation import batch_checks
from odradek.log.records.validation.record_checks import MAX_RECORD_ERRORS
from odradek.log.segments.file_records import FileRecords
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest
from tests.support.platforms import linux_only
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.wire import batch, fetch_request, fresh_name, produce_request, records_of
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic, empty_records

NONE = ErrorCode.NONE


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("costs")) as running:
        yield running


@pytest.fixture
def pooled(broker, monkeypatch):
    """The Produce requests that go to the handler pool from now on."""
    channel, requests = broker.server.socket_server.request_channel, []
    put = channel.put

    def note(request):
        if request.header.api_key == ProduceRequest.API_KEY:
            requests.append(request)
        return put(request)

    monkeypatch.setattr(channel, "put", note)
    return requests


def new_topic(broker, configs=None, partitions=1):
    name = fresh_name()
    create_topic(broker, name, partitions, configs)
    return name


def send(broker, *messages):
    """One turn with a request of each of as many clients. A large one is read in further turns."""
    clients = [broker.client() for _ in messages]
    for client, message in zip(clients, messages, strict=True):
        client.send(message, 11)
    for _ in range(3):
        broker.turn(*clients)
    return clients


def results(client):
    return [(each.error_code, each.base_offset) for each in client.response().responses[0].partition_responses]


@contextlib.contextmanager
def held(monkeypatch, owner, name):
    """The first call of a function from another thread waits until the block ends. Yields the event of its arrival."""
    arrived, proceed, function, here = threading.Event(), threading.Event(), getattr(owner, name), threading.get_ident()

    def wait(*arguments, **options):
        if threading.get_ident() != here and not arrived.is_set():
            arrived.set()
            proceed.wait(60)
        return function(*arguments, **options)

    monkeypatch.setattr(owner, name, wait)
    try:
        yield arrived
    finally:
        proceed.set()


class Expansions(budget.Budget):
    """A scan is compiled and cannot be patched, but it charges its budget for each attempt to decompress."""

    sizes = None

    def __setattr__(self, name, value):
        if name == "bytes_left" and hasattr(self, name):
            self.note(self.bytes_left - value)
        super().__setattr__(name, value)

    def spend(self, cost):
        """The uncompiled form also charges for its records."""

    def note(self, size):
        self.sizes.append(size)


@pytest.fixture
def expanded(monkeypatch):
    """The bytes that each attempt to decompress a batch has cost from now on."""
    monkeypatch.setattr(Expansions, "sizes", [])
    monkeypatch.setattr(budget, "Budget", Expansions)
    return Expansions.sizes


def in_tiny_frames(size):
    """A valid batch with a gzip member for each byte."""
    plain = batch([bytes(size)])
    data = plain[:61] + b"".join(compress(Codec.GZIP, plain[at : at + 1]) for at in range(61, len(plain)))
    data[8:12], data[22] = (len(data) - 12).to_bytes(4), Codec.GZIP
    data[17:21] = RecordBatch(data).compute_crc().to_bytes(4)
    return data


def are_unlocked(partition):
    def is_free(lock):
        if is_acquired := lock.acquire(timeout=TIMEOUT_S):
            lock.release()
        return is_acquired

    return is_free(partition.lock) and is_free(partition.log.lock)


@pytest.mark.parametrize("codec", Codec)
@pytest.mark.parametrize(
    "configs",
    [
        {},
        {"cleanup.policy": "compact"},
        {"compression.type": "zstd"},
        {"message.timestamp.type": "LogAppendTime"},
        {"message.timestamp.after.max.ms": "3600000"},
    ],
    ids=str,
)
def test_small_batches_stay_on_the_loop_and_share_a_write(broker, pooled, monkeypatch, codec, configs):
    topic = new_topic(broker, configs, partitions=2)
    request = produce_request(topic, batch([b"a", b"bb"], keys=[b"k", b"l"], codec=codec))
    (data,) = request.topic_data[0].partition_data
    request.topic_data[0].partition_data.append(PartitionProduceData(index=1, records=data.records))
    assert results(*send(broker, request)) == [(NONE, 0)] * 2
    writes, write = [], FileRecords.append
    monkeypatch.setattr(FileRecords, "append", lambda self, records: writes.append(self) or write(self, records))
    monkeypatch.setattr(ProduceRequest, "decode_from", None)
    assert [*map(results, send(broker, *[request] * 3))] == [[(NONE, offset)] * 2 for offset in (2, 4, 6)]
    assert (pooled, len(writes)) == ([], 2)


@pytest.mark.parametrize(
    ("configs", "records"),
    [
        ({}, lambda: batch([bytes(3 << 20)], codec=Codec.ZSTD)),
        ({}, lambda: empty_records(5_000)),
        ({}, lambda: in_tiny_frames(2_000)),
        ({"compression.type": "zstd", "compression.zstd.level": "19"}, lambda: batch([bytes(20_000)])),
    ],
    ids=["expands", "rebuilt", "many frames", "compressed slowly"],
)
def test_a_costly_batch_goes_to_the_pool_and_its_neighbour_does_not(broker, pooled, configs, records):
    costly = produce_request(new_topic(broker, configs), records())
    clients = send(broker, costly, produce_request(new_topic(broker), batch([b"v"], codec=Codec.LZ4)))
    assert [request.link for request in pooled] == [clients[0].end]
    assert [*map(results, clients)] == [[(NONE, 0)]] * 2


def test_a_request_for_very_many_partitions_is_not_read_on_the_loop(broker, pooled, monkeypatch):
    request = produce_request(new_topic(broker), batch([b"v"]))
    request.topic_data[0].partition_data += [PartitionProduceData(index=index, records=b"") for index in range(1, 300)]
    with held(monkeypatch, admission, "refusal_of") as arrived:
        (client,) = send(broker, request)
        assert len(pooled) == 1
        assert arrived.wait(30)
    assert [error for error, _ in results(client)] == [NONE] + [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 299


def test_a_turn_expands_a_bounded_number_of_bytes_and_still_takes_small_batches(broker, pooled):
    topic, size = new_topic(broker), 200_000
    large, small = (produce_request(topic, batch([bytes(each)], codec=Codec.ZSTD)) for each in (size, 100))
    fitting = LOOP.turn_expanded_bytes // size
    clients = send(broker, *[large] * (fitting + 5), batch_of(topic), small)
    on_the_loop = [client.end not in [request.link for request in pooled] for client in clients]
    assert on_the_loop[: fitting + 5] == [True] * fitting + [False] * 5
    assert on_the_loop[-2:] == [True, True]
    assert sorted(offset for client in clients for _, offset in results(client)) == list(range(fitting + 7))


def batch_of(topic):
    return produce_request(topic, batch([b"v"]))


@linux_only("the conversion process needs files in memory")
def test_a_partition_serves_others_while_a_batch_for_it_is_rebuilt(broker, monkeypatch):
    topic = new_topic(broker)
    with held(monkeypatch, batch_checks, "rebuild") as arrived:
        (slow,) = send(broker, produce_request(topic, empty_records(50_000)))
        assert arrived.wait(30)
        assert are_unlocked(broker.partition(topic))
        assert results(*send(broker, batch_of(topic))) == [(NONE, 0)]
        assert len(records_of(broker.call(fetch_request(topic, 0), 12).responses[0].partitions[0])) == 1
    assert results(slow) == [(NONE, 1)]
    assert broker.context.up_conversions.pid is not None
    fetched = records_of(broker.call(fetch_request(topic, 1), 12).responses[0].partitions[0])
    assert [record.offset for record in fetched] == list(range(1, 50_001))


def test_the_first_append_to_a_log_without_its_topic_id_goes_to_the_pool(broker, pooled, monkeypatch):
    monkeypatch.setattr(LogAccess, "write_soon", lambda *_: None)  # a late background write would clear the flag
    topic = new_topic(broker)
    broker.partition(topic).log.metadata_file.is_dirty = True
    assert [results(*send(broker, batch_of(topic))) for _ in range(2)] == [[(NONE, 0)], [(NONE, 1)]]
    assert len(pooled) == 1


def test_a_follower_refuses_clients_while_it_truncates(broker, monkeypatch):
    topic = new_topic(broker)
    broker.set_leader(topic, 0, 2, [2])
    truncation = threading.Thread(target=broker.partition(topic).truncate_to, args=(0,))
    with held(monkeypatch, broker.context.replica_manager.log_manager, "truncate_to") as arrived:
        truncation.start()
        assert arrived.wait(30)
        assert results(*send(broker, batch_of(topic))) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]
        fetched = broker.call(fetch_request(topic, 0), 10).responses[0].partitions[0]
        assert fetched.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert not broker.partition(topic).lock.acquire(blocking=False)
    truncation.join()


def test_a_flush_holds_no_lock_and_hides_its_records_until_it_is_done(broker, monkeypatch):
    topic = new_topic(broker, {"flush.messages": "1"})
    partition = broker.partition(topic)
    with held(monkeypatch, FileRecords, "flush") as arrived:
        (client,) = send(broker, batch_of(topic))
        assert arrived.wait(30)
        assert are_unlocked(partition)
        assert (partition.log.log_end_offset, partition.log.high_watermark, client.has_response) == (1, 0, False)
    assert results(client) == [(NONE, 0)]
    assert partition.log.high_watermark == 1


def test_a_batch_checked_for_a_deleted_topic_does_not_reach_its_successor(broker, monkeypatch, expanded):
    topic = new_topic(broker)
    with held(monkeypatch, Expansions, "note") as arrived:
        (slow,) = send(broker, produce_request(topic, batch([bytes(3 << 20)], codec=Codec.ZSTD)))
        assert arrived.wait(30)
        assert not broker.call(DeleteTopicsRequest(topic_names=[topic], timeout_ms=30_000), 5).responses[0].error_code
        eventually(lambda: broker.partition(topic) is None, "the deletion")
        eventually(lambda: not broker.context.zk.exists(f"/brokers/topics/{topic}"), "its end in ZooKeeper")
        create_topic(broker, topic, configs={"cleanup.policy": "compact"})
    assert results(slow) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]
    assert broker.partition(topic).log.log_end_offset == 0


def test_a_response_names_a_bounded_number_of_records(broker):
    topic = new_topic(broker, {"cleanup.policy": "compact"})
    (client,) = send(broker, produce_request(topic, empty_records(MAX_RECORD_ERRORS + 500)))
    (result,) = client.response().responses[0].partition_responses
    assert result.error_code == ErrorCode.INVALID_RECORD
    assert [error.batch_index for error in result.record_errors] == list(range(MAX_RECORD_ERRORS))


@pytest.mark.parametrize(("owner", "name"), [(admission, "refusal_of"), (Expansions, "note"), (responses, "_charge")])
def test_an_exception_fails_its_own_request_only(broker, monkeypatch, expanded, owner, name):
    topic, function, calls = new_topic(broker), getattr(owner, name), []

    def fail_the_second(*arguments):
        calls.append(arguments)
        if len(calls) == 2:
            raise RuntimeError("a bug")
        return function(*arguments)

    monkeypatch.setattr(owner, name, fail_the_second)
    monkeypatch.setattr(broker.context.quotas, "is_active", True)
    clients = send(broker, *[produce_request(topic, batch([b"v"], codec=Codec.LZ4))] * 3)
    assert [results(client)[0][0] for client in clients] == [NONE, ErrorCode.UNKNOWN_SERVER_ERROR, NONE]


def test_a_request_is_acknowledged_when_all_of_its_partitions_are_replicated(broker):
    topic = new_topic(broker, partitions=3)
    for number in range(3):
        broker.set_leader(topic, number, 1, [1, 2])
    request = batch_of(topic)
    request.topic_data[0].partition_data += [PartitionProduceData(index=n, records=batch([b"v"])) for n in (1, 2)]
    both, single = send(broker, request, batch_of(topic))

    def follow(partition, offset):
        message = fetch_request(topic, offset, partition=partition)
        message.replica_id = 2
        broker.call(message, 12)

    follow(0, 2)
    assert results(single) == [(NONE, 1)]
    broker.set_leader(topic, 1, 2, [2])
    assert not both.has_response
    follow(2, 1)
    assert results(both) == [(NONE, 0), (ErrorCode.NOT_LEADER_OR_FOLLOWER, 0), (NONE, 0)]


@pytest.mark.parametrize("configs", [{}, {"flush.messages": "1"}])
def test_a_verified_request_returns_to_the_loop(broker, monkeypatch, configs):
    topic, questions, threads, write = new_topic(broker, configs), queue.SimpleQueue(), [], FileRecords.append
    assert results(*send(broker, batch_of(topic))) == [(NONE, 0)]
    monkeypatch.setattr(broker.context.transaction_verifier, "verify", questions.put)
    monkeypatch.setattr(FileRecords, "append", lambda *each: threads.append(threading.get_ident()) or write(*each))
    request = produce_request(
        topic, batch([b"v"], producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    )
    request.transactional_id = "id"
    (client,) = send(broker, request)
    verifier = threading.Thread(target=questions.get(timeout=30).answer, args=(NONE,))
    verifier.start()
    verifier.join()
    assert results(client) == [(NONE, 1)]
    assert threads == [threading.get_ident()]


def test_the_pool_does_not_decompress_what_the_loop_has_checked(broker, pooled, expanded):
    request = produce_request(new_topic(broker, partitions=2), batch([b"v"], codec=Codec.LZ4))
    costly = PartitionProduceData(index=1, records=batch([bytes(3 << 20)], codec=Codec.ZSTD))
    request.topic_data[0].partition_data.append(costly)
    assert results(*send(broker, request)) == [(NONE, 0)] * 2
    small, attempt, large = expanded
    assert len(pooled) == 1
    assert small < attempt == LOOP.batch_bytes < large


def ask_for_verification(broker, monkeypatch, topic):
    """Returns the client, and the questions to its coordinator."""
    monkeypatch.setattr(broker.context.transaction_verifier, "verify", (questions := queue.SimpleQueue()).put)
    records = batch([b"v"], codec=Codec.LZ4, producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    request = produce_request(topic, records)
    request.transactional_id = "id"
    return *send(broker, request), questions


def test_a_request_that_has_waited_is_neither_parsed_nor_decompressed_again(broker, monkeypatch, expanded):
    client, questions = ask_for_verification(broker, monkeypatch, new_topic(broker))
    monkeypatch.setattr(admission, "_DECODE", None)
    questions.get(timeout=30).answer(NONE)
    assert (results(client), len(expanded)) == ([(NONE, 0)], 1)


def test_a_request_that_has_waited_meets_its_topics_new_settings(broker, monkeypatch):
    client, questions = ask_for_verification(broker, monkeypatch, topic := new_topic(broker))
    log = broker.partition(topic).log
    log.update_config(replace(log.config, cleanup_policy=("compact",)))
    questions.get(timeout=30).answer(NONE)
    assert results(client) == [(ErrorCode.INVALID_RECORD, -1)]


def test_a_verdict_does_not_count_for_another_log(broker, monkeypatch):
    client, questions = ask_for_verification(broker, monkeypatch, topic := new_topic(broker))
    assert not broker.call(DeleteTopicsRequest(topic_names=[topic], timeout_ms=30_000), 5).responses[0].error_code
    eventually(lambda: not broker.context.zk.exists(f"/brokers/topics/{topic}"), "the deletion")
    create_topic(broker, topic)
    questions.get(timeout=30).answer(NONE)
    broker.reader.deliver()
    assert not client.has_response
    questions.get(timeout=30).answer(ErrorCode.INVALID_TXN_STATE)
    assert results(client) == [(ErrorCode.INVALID_TXN_STATE, -1)]


def test_a_held_request_keeps_no_more_than_the_parking_counts(broker, monkeypatch):
    topic, coming = new_topic(broker, {"compression.type": "uncompressed"}), fresh_name()
    parking = broker.context.parking
    monkeypatch.setattr(broker.context.holds, "max_ms", 30_000)
    parked, park = queue.SimpleQueue(), parking.park
    monkeypatch.setattr(parking, "park", lambda request, wait: parked.put(request) or park(request, wait))
    message = produce_request(topic, batch([bytes(10_000)], codec=Codec.ZSTD))
    message.topic_data += batch_of(coming).topic_data
    (client,) = send(broker, message)
    request = parked.get(timeout=30)
    assert sum(len(each.data) for _, each in request.parsed.checked.values()) <= request.size
    create_topic(broker, coming)
    assert results(client) == [(NONE, 0)]
    assert broker.partition(topic).log.size > 10_000


def test_a_verification_counts_the_batches_that_have_grown(broker, monkeypatch):
    topic = new_topic(broker, {"compression.type": "uncompressed"})
    monkeypatch.setattr("odradek.broker.requests.parking.MAX_BYTES", 40_000)
    monkeypatch.setattr(broker.context.transaction_verifier, "verify", (questions := queue.SimpleQueue()).put)
    clients = []
    for producer_id in (7, 8):
        ids = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
        request = produce_request(topic, batch([bytes(10_000)], codec=Codec.ZSTD, transactional=True, **ids))
        request.transactional_id = f"id-{producer_id}"
        clients += send(broker, request)
    questions.get(timeout=30).answer(NONE)
    assert questions.empty()
    assert [*map(results, clients)] == [[(NONE, 0)], [(ErrorCode.NOT_ENOUGH_REPLICAS, -1)]]


def test_a_question_that_cannot_be_asked_fails_its_own_request_only(broker, monkeypatch):
    topic, questions = new_topic(broker), []

    def fail_the_first(question):
        questions.append(question)
        if len(questions) == 1:
            raise RuntimeError("a bug")
        question.answer(NONE)

    monkeypatch.setattr(broker.context.transaction_verifier, "verify", fail_the_first)
    requests = [
        produce_request(topic, batch([b"v"], producer_id=each, producer_epoch=0, base_sequence=0, transactional=True))
        for each in (7, 8)
    ]
    requests[0].transactional_id, requests[1].transactional_id = "first", "second"
    assert [*map(results, send(broker, *requests))] == [[(ErrorCode.UNKNOWN_SERVER_ERROR, -1)], [(NONE, 0)]]


def test_a_drain_sees_a_write_until_its_purgatory_has_it(broker, monkeypatch):
    """Otherwise the drain would end in between, and the stored batch would fail with the change of the leader."""
    topic, replicas, seen = new_topic(broker), broker.context.replica_manager, []
    broker.set_leader(topic, 0, 1, [1, 2])
    watch = replicas.delayed.produce.try_complete_else_watch

    def note(*arguments, **options):
        seen.append(len(replicas.drains.admitted))
        return watch(*arguments, **options)

    monkeypatch.setattr(replicas.delayed.produce, "try_complete_else_watch", note)
    send(broker, batch_of(topic))
    assert (seen, replicas.drains.admitted) == ([1], set())
