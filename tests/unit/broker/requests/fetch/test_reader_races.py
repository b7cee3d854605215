"""Readers take no lock. Here appends, waits, timeouts and closes meet, at chosen points and on real threads."""

import queue
import random
import sys
import threading

import pytest

from odradek.broker.requests.fetch import subscriptions
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from tests import sized
from tests.support.batches import iter_batches
from tests.unit.broker.requests.fetch.serving import Link, Server
from tests.unit.timer.test_threads import in_threads

PARTITIONS = 2
FOREVER_MS = 2**31 - 1
"""No test advances the clock that far, so a wake-up that is lost fails it."""
PATIENCE_S = 30


class Consumer(Link):
    """It reads all partitions, and checks that each record comes once and in order."""

    def __init__(self, server, has_session):
        super().__init__()
        self.server, self.session = server, (0, 0 if has_session else -1)
        self.offsets, self.sent, self.responses = [0] * PARTITIONS, {}, queue.SimpleQueue()

    def take(self, response):
        self.responses.put(response)

    def begin(self, wait_ms):
        session_id, epoch = self.session
        changed = {n: at for n, at in enumerate(self.offsets) if epoch <= 0 or self.sent[n] != at}
        self.sent |= changed
        rows = [FetchPartition(partition=n, fetch_offset=at, partition_max_bytes=1 << 20) for n, at in changed.items()]
        request = FetchRequest(
            max_wait_ms=wait_ms, min_bytes=1, session_id=session_id, session_epoch=epoch,
            topics=[FetchTopic(topic="t", partitions=rows)],
        )  # fmt: skip
        self.server.ask((self, request, 12))

    def end(self):
        response, epoch = self.responses.get(timeout=PATIENCE_S), self.session[1]
        if response.error_code:
            assert response.error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
            self.session = 0, 0
            return
        self.session = response.session_id, epoch + (epoch >= 0)
        for answer in (each for topic in response.responses for each in topic.partitions):
            assert not answer.error_code
            for found in iter_batches(memoryview(answer.records)):
                assert found.base_offset == self.offsets[answer.partition_index]
                self.offsets[answer.partition_index] += 1

    def close(self):
        """The broker has lost its connection and its session."""
        super().close()
        self.server.sessions.remove(self.session[0])


@pytest.fixture
def server(tmp_path):
    server, before = Server(tmp_path, PARTITIONS), sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield server
    sys.setswitchinterval(before)


def lead(server):
    for number in range(PARTITIONS):
        server.assign(number, 1, [1], 1)


def assert_nothing_is_left(server, consumers):
    for each in consumers:
        each.close()
    assert all(each.responses.empty() for each in consumers), "a request has had two responses"
    assert not server.delayed.fetch.waiting
    # A look that comes late can leave a watch behind, which the next change ends. Its subscription has stopped.
    assert not any(each.entry for number in range(PARTITIONS) for each in server.at(number).changes.of_committed)


@pytest.mark.parametrize("has_session", [False, True])
def test_a_partition_that_arrives_between_the_watch_and_the_read_is_watched(server, monkeypatch, has_session):
    read = subscriptions.read_entries

    def arrive_and_read(*arguments):
        monkeypatch.undo()
        lead(server)
        return read(*arguments)

    monkeypatch.setattr(subscriptions, "read_entries", arrive_and_read)
    consumer = Consumer(server, has_session)
    consumer.begin(FOREVER_MS)
    server.write(1)
    assert not consumer.responses.empty()
    consumer.end()
    assert consumer.offsets == [0, 1]


def test_no_append_is_missed_by_a_fetch_that_begins_to_wait(server):
    """Each round has one record, so no later append makes up for a lost wake-up."""
    lead(server)
    consumers, rounds = [Consumer(server, n % 2) for n in range(4)], sized.count(1500)
    together = threading.Barrier(len(consumers) + 1)

    def work(number):
        chance = random.Random(number)
        for done in range(rounds):
            together.wait(2 * PATIENCE_S)
            if number == len(consumers):
                server.write(chance.randrange(PARTITIONS))
                continue
            while sum(consumers[number].offsets) == done:
                consumers[number].begin(FOREVER_MS)
                consumers[number].end()

    in_threads(len(consumers) + 1, work)
    assert [sum(each.offsets) for each in consumers] == [rounds] * len(consumers)
    assert_nothing_is_left(server, consumers)


def test_each_fetch_gets_one_response_among_appends_timeouts_and_closes(server):
    lead(server)
    consumers, records = [Consumer(server, n % 2) for n in range(4)], sized.count(1500)
    reading = set(consumers)

    def consume(consumer, chance):
        try:
            while consumer.offsets != [records] * PARTITIONS:
                consumer.begin(chance.choice((0, 1, 5, 50)))
                consumer.end()
        finally:
            reading.remove(consumer)

    def append(number):
        for _ in range(records):
            server.write(number)

    def tick():
        while reading:
            server.pass_time(1)

    def close(chance):
        while reading:
            chance.choice(consumers).close()
            threading.Event().wait(0.002)

    jobs = [(consume, each, random.Random(number)) for number, each in enumerate(consumers)]
    jobs += [*((append, number) for number in range(PARTITIONS)), (tick,), (close, random.Random(9))]
    in_threads(len(jobs), lambda number: jobs[number][0](*jobs[number][1:]))
    assert_nothing_is_left(server, consumers)
