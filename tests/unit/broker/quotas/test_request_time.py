"""A request's quota and its local time count each pass through its handler, and no wait between them."""

import threading

import pytest

from benchmarks import request_path
from odradek.broker.api import produce
from odradek.broker.requests.fetch import subscriptions
from odradek.broker.requests.produce import appending, conversion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.server.reactor.turn import Turn
from odradek.network.server.requests.handler_pool import run_request
from odradek.network.server.requests.metrics import parts_ns
from odradek.timer.clock import ManualClock
from tests.support.platforms import NEEDS_CONVERSION_PROCESS
from tests.support.polling import eventually
from tests.support.wire import batch, fresh_name, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import create_topic, empty_records

MS = 1_000_000
CHECK_MS, CONVERSION_MS, WAIT_MS = 10, 300, 5_000
CLOCK = ManualClock(start_ms=1)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("times")) as running:
        running.context.quotas.on_client("client", {"request_percentage": "1e9"})
        yield running


class Timed:
    """One Produce request. Only its checks and its waits take time, and the test's thread is the handler pool."""

    def __init__(self, broker, monkeypatch):
        self.broker, self.topic = broker, fresh_name()
        create_topic(broker, self.topic)
        monkeypatch.setattr(request_path, "CLOCK", CLOCK)
        monkeypatch.setattr(broker, "reader", request_path.DrivenConnection(broker.server))
        self.client, self.queued, self.charged_ms = broker.client(), [], []
        admit = produce.admit

        def slow_admit(*arguments):
            self.request = arguments[-1]
            CLOCK.advance(CHECK_MS)
            return admit(*arguments)

        def record(user, client, percent):
            self.charged_ms.append(round(percent * 10))
            return 0

        monkeypatch.setattr(produce, "admit", slow_admit)
        monkeypatch.setattr(broker.context.quotas.request, "record", record)
        monkeypatch.setattr(
            broker.server.socket_server.request_channel, "put", lambda request: not self.queued.append(request)
        )

    def send(self, records):
        self.client.send(produce_request(self.topic, records), 11)
        self.broker.turn(self.client)

    def serve_in_pool(self):
        eventually(lambda: self.broker.reader.deliver() or self.queued, "the request in the channel")
        CLOCK.advance(WAIT_MS)
        run_request(self.queued.pop(), self.broker.server.dispatcher.handle, CLOCK.monotonic_ns())

    def outcome(self):
        """The error, the milliseconds that the quota was charged, and the local ones of the metrics."""
        error = self.client.response().responses[0].partition_responses[0].error_code
        (charged_ms,) = self.charged_ms
        return error, charged_ms, parts_ns(self.request, CLOCK.monotonic_ns(), MS)[1]


@pytest.fixture
def timed(broker, monkeypatch):
    return Timed(broker, monkeypatch)


def test_a_request_that_fails_on_the_event_loop_counts(timed, monkeypatch):
    def refuse(*_):
        raise ApiError(ErrorCode.INVALID_REQUEST)

    monkeypatch.setattr(produce, "wait_for_partitions", refuse)
    timed.topic = "unknown"
    timed.send(batch([b"v"]))
    assert timed.outcome() == (ErrorCode.INVALID_REQUEST, CHECK_MS, CHECK_MS)


def test_a_conversion_in_the_pool_counts_with_the_passes_around_it(timed, monkeypatch):
    check_batch = conversion.check_batch
    monkeypatch.setattr(timed.broker.context, "up_conversions", None)
    monkeypatch.setattr(conversion, "check_batch", lambda *given: CLOCK.advance(CONVERSION_MS) or check_batch(*given))
    timed.send(empty_records(50_000))
    timed.serve_in_pool()
    timed.serve_in_pool()
    assert timed.outcome() == (0, *[3 * CHECK_MS + CONVERSION_MS] * 2)


@NEEDS_CONVERSION_PROCESS
def test_the_wait_for_the_conversion_queue_does_not_count(timed, monkeypatch):
    check_batch, proceed = conversion.check_batch, threading.Event()
    monkeypatch.setattr(timed.broker.context.up_conversions, "up_convert", lambda *_: None)
    monkeypatch.setattr(conversion, "check_batch", lambda *given: proceed.wait(30) and check_batch(*given))
    timed.send(empty_records(50_000))
    timed.serve_in_pool()
    CLOCK.advance(WAIT_MS)
    proceed.set()
    timed.serve_in_pool()
    assert timed.outcome() == (0, 3 * CHECK_MS, 3 * CHECK_MS)


class Cause:
    def park(self, request):
        self.end = request.dispatch_again


@pytest.mark.parametrize("waits", [1, 2])
def test_the_passes_on_the_event_loop_count_without_the_waits_between_them(timed, monkeypatch, waits):
    cause = Cause()
    causes = iter([cause] * waits)
    monkeypatch.setattr(produce, "wait_for_partitions", lambda *_: next(causes, None))
    timed.topic = "unknown"
    timed.send(batch([b"v"]))
    for _ in range(waits):
        CLOCK.advance(WAIT_MS)
        cause.end()
        timed.broker.reader.deliver()
    assert timed.outcome() == (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, *[(waits + 1) * CHECK_MS] * 2)


@pytest.mark.parametrize("is_parked", [False, True])
def test_what_the_turn_did_before_a_group_does_not_count(timed, monkeypatch, is_parked):
    def wait_or_fail(*_):
        if (cause := next(causes, None)) is None:
            raise ApiError(ErrorCode.INVALID_REQUEST)
        return cause

    cause, run = Cause(), Turn.run
    causes = iter([cause] * is_parked)
    monkeypatch.setattr(Turn, "run", lambda turn: CLOCK.advance(WAIT_MS) or run(turn))
    monkeypatch.setattr(produce, "wait_for_partitions", wait_or_fail)
    monkeypatch.setattr(timed, "topic", "unknown")
    timed.send(batch([b"v"]))
    monkeypatch.setattr(Turn, "run", run)
    if is_parked:
        cause.end()
        timed.broker.reader.deliver()
    assert timed.outcome()[:2] == (ErrorCode.INVALID_REQUEST, (1 + is_parked) * CHECK_MS)


def test_without_quotas_a_verification_is_not_time_in_the_queue(timed, monkeypatch):
    cause = Cause()
    causes = iter([cause])
    monkeypatch.setattr(timed.broker.context.quotas, "is_active", False)
    monkeypatch.setattr(timed.broker.context.quotas.request, "is_active", False)
    monkeypatch.setattr(appending, "wait_for_verification", lambda *_: next(causes, None))
    timed.send(batch([b"v"], producer_id=5, producer_epoch=0, base_sequence=0, transactional=True))
    CLOCK.advance(WAIT_MS)
    cause.end()
    timed.client.response()
    assert parts_ns(timed.request, CLOCK.monotonic_ns(), MS)[:2] == (0, WAIT_MS + 2 * CHECK_MS)


@pytest.fixture
def topic(broker):
    create_topic(broker, name := fresh_name())
    return name


@pytest.fixture
def charged_ms(broker, topic, monkeypatch):
    """What the quota has been charged since the topic's creation, by client id."""
    charged = {}
    monkeypatch.setattr(request_path, "CLOCK", CLOCK)
    monkeypatch.setattr(broker, "reader", request_path.DrivenConnection(broker.server))

    def record(user, client, percent):
        charged[client] = round(percent * 10)
        return 0

    monkeypatch.setattr(broker.context.quotas.request, "record", record)
    return charged


def in_one_turn(broker, version, **messages):
    clients = [broker.client() for _ in messages]
    for client, (name, message) in zip(clients, messages.items(), strict=True):
        client.send(message, version, name)
    broker.turn(*clients)
    for client in clients:
        client.response()


def slowed(function, ms_of):
    return lambda *given: CLOCK.advance(ms_of(*given)) or function(*given)


def test_the_writes_of_a_group_share_its_checks_and_its_append(broker, topic, charged_ms, monkeypatch):
    appender = broker.context.replica_manager.appender
    monkeypatch.setattr(produce, "admit", slowed(produce.admit, lambda *_: CHECK_MS))
    monkeypatch.setattr(appender, "append", slowed(appender.append, lambda *_: 100))
    write = produce_request(topic, batch([b"v"]))
    in_one_turn(broker, 11, one=write, other=write)
    assert charged_ms == {"one": CHECK_MS + 50, "other": CHECK_MS + 50}


def test_each_fetch_of_a_group_pays_for_its_own_read(broker, topic, charged_ms, monkeypatch):
    def fetch(max_bytes):
        wanted = FetchTopic(topic=topic, partitions=[FetchPartition(partition=0, partition_max_bytes=max_bytes)])
        return FetchRequest(replica_id=-1, max_bytes=max_bytes, topics=[wanted])

    read = slowed(subscriptions.read_entries, lambda manager, selector, params, *_: params.max_bytes)
    monkeypatch.setattr(subscriptions, "read_entries", read)
    in_one_turn(broker, 11, large=fetch(900), small=fetch(10))
    assert charged_ms == {"large": 900, "small": 10}


def test_a_write_that_waits_in_its_step_is_charged_its_first_pass(broker, topic, charged_ms, monkeypatch):
    cause, clients = Cause(), [broker.client(), broker.client()]
    causes = iter([cause])
    monkeypatch.setattr(broker.context.replica_manager.disks, "has_several", True)
    monkeypatch.setattr(produce, "admit", slowed(produce.admit, lambda *_: CHECK_MS))
    monkeypatch.setattr(appending, "wait_for_verification", lambda *_: next(causes, None))
    transactional = batch([b"v"], producer_id=5, producer_epoch=0, base_sequence=0, transactional=True)
    clients[0].send(produce_request(topic, transactional), 11, "waiting")
    clients[1].send(produce_request(topic, batch([b"v"])), 11, "plain")
    broker.turn(*clients)
    CLOCK.advance(WAIT_MS)
    cause.end()
    for client in clients:
        client.response()
    assert charged_ms == {"waiting": 2 * CHECK_MS, "plain": CHECK_MS}
