"""The behaviour that the command line and the console get from the shared client."""

import io

from odradek.broker.console.api.produce import RecordProducer
from odradek.broker.console.question import Question
from odradek.broker.console.reading import offsets
from odradek.broker.console.records.budget import Budget
from odradek.broker.console.records.responses import responses
from odradek.cli.records.bench_loads import ProduceLoad
from odradek.cli.records.consuming.ranges import Range
from odradek.cli.records.consuming.receipts import Pipe, Receipts
from odradek.cli.records.consuming.session import Session
from odradek.cli.records.consuming.subscription import Subscription
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.records.record import iter_records
from odradek.network.protocol.messages.produce import ProduceResponse
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock, SystemClock
from tests.support import commands
from tests.support.lost_responses import forget_batch, lose_responses
from tests.support.polling import eventually


def produce(topic, lines, *arguments):
    return commands.run("produce", topic.name, "-p", "0", "-b", topic.cluster.bootstrap, *arguments, stdin=lines)


def test_produce_continues_with_a_warning_when_the_leader_has_lost_its_state(topic, monkeypatch):
    lines = [letter * size for letter, size in ((b"a", 2_000), (b"b", 3_000), (b"c", 4_000))]  # each is sent alone
    forget_batch(monkeypatch, 2)
    done = produce(topic, b"\n".join(lines))
    assert done.code == 0
    assert "OUT_OF_ORDER_SEQUENCE_NUMBER" in done.err
    assert topic.values() == [lines[0], lines[2]]


def test_produce_without_acks_expects_no_response(topic):
    assert produce(topic, b"a\nb\n", "--acks", "0", "--request-timeout-ms", "5s").code == 0
    assert eventually(topic.values) == [b"a", b"b"]


def test_consume_skips_nothing_of_a_topic_that_is_recreated_between_two_metadata_requests(client, topic, monkeypatch):
    monkeypatch.setattr("odradek.cli.records.consuming.session.METADATA_INTERVAL_MS", 3_600_000)
    topic.write(b"old")
    clock, wanted = SystemClock(), Range(EARLIEST, isolation_level=0)
    session = Session(client, clock, Subscription([topic.name], 0), wanted, Receipts(Pipe(io.BytesIO()), clock), print)
    session.idle_timeout_ms = 60_000
    session.start()
    records = (record for fetched in session.fetch() for batch in fetched.batches for record in fetched.records(batch))
    assert next(records).value == b"old"
    topic.write(b"old too")  # completes the fetch in flight
    topic.recreate()
    topic.write(b"first", b"second", b"third")
    values = (record.value for record in records)
    assert next(value for value in values if value != b"old too") == b"first"


def test_the_console_follows_a_new_leader(client, topic):
    topic.write(b"a")
    stale = client.metadata([topic.name])
    topic.move()
    [batch] = responses(client, {topic.first: 0}, 0)[topic.first].batches
    assert [record.value for record in iter_records(batch)] == [b"a"]
    assert offsets(client, stale, [topic.first], LATEST) == {topic.first: 1}


def test_the_console_stores_a_record_once_when_the_response_is_lost(client, topic, monkeypatch):
    topic.write(b"a")
    lose_responses(monkeypatch, ProduceResponse, lambda number: number == 1)
    question = Question({"topic": topic.name, "partition": 0, "value": "b"})
    assert RecordProducer(client.clock, SeededChance(0), Budget()).produce(client, question) == {
        "partition": 0,
        "offset": 1,
    }
    assert topic.values() == [b"a", b"b"]


def test_the_latency_of_a_throttled_bench_excludes_the_wait_for_the_next_records(client, topic):
    class Skipping(ManualClock):
        """Only waits take time."""

        def wait(self, condition, timeout_ms):
            self.advance(round(timeout_ms))
            return False

    load = ProduceLoad(
        client, Skipping(), topic.name, record_size=1, batch_bytes=1, codec="none", acks=-1, in_flight=5, linger_ms=0
    )
    load.run(10, 1, 60_000, 60_000, print)
    assert (load.records, load.latencies.max_ms) == (10, 0)
