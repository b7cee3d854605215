"""The age of the oldest unread record, read from a broker in this process."""

import pytest

from odradek.broker.console.api.ages import GroupAges
from odradek.client.groups.ages import MARKERS_ONLY, UNKNOWN, Ages, Unread
from odradek.client.times import rounded_duration_text
from odradek.dev.ports import free_ports
from odradek.log.records.compression.codecs import Codec
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.unit.broker.in_process import KAFKA4, in_process_broker

HOUR_MS = 3_600_000
ONE_BROKER = {f"transaction.state.log.{key}": "1" for key in ("num.partitions", "replication.factor", "min.isr")}


@pytest.fixture(scope="module")
def broker(zookeeper, tmp_path_factory):
    with in_process_broker(tmp_path_factory.mktemp("ages"), f"{zookeeper}/ages", KAFKA4 | ONE_BROKER) as started:
        yield started


@pytest.fixture
def client(broker):
    with ClusterClient(f"{broker.host}:{broker.port}", "test", CLOCK) as made:
        yield made


@pytest.fixture
def topic(broker):
    broker.create(name := wire.fresh_name())
    return name


def write(broker, topic, *hours_ago, value=b"x", partition=0, **options):
    times = [-1 if each is None else wire.now_ms() - each * HOUR_MS for each in hours_ago]
    records = wire.batch([value] * len(times), timestamps=times, **options)
    assert wire.produce(broker, topic, records, partition=partition).error_code == 0


def in_hours(age):
    return age // HOUR_MS if isinstance(age, int) else age


def hours(client, topic, start, end, time_ms=20_000):
    (age,) = Ages(client, time_ms, 64 << 20).of({TopicPartition(topic, 0): Unread(start, end)}).values()
    return in_hours(age)


def test_a_cluster_that_stops_answering_leaves_the_age_unknown(topic):
    with ClusterClient(f"127.0.0.1:{free_ports(1)[0]}", "test", CLOCK) as client:
        assert hours(client, topic, 0, 1, time_ms=100) == UNKNOWN


def transaction(client, topic, commit=None):
    producer = RawProducer(client)
    producer.produce(topic, b"x")
    if commit is not None:
        producer.finish(commit)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
def test_it_is_the_record_at_the_position_and_not_its_batch(broker, client, topic, codec):
    write(broker, topic, 9, 4, 7, 1, codec=codec)
    assert [hours(client, topic, start, 4) for start in range(4)] == [9, 4, 7, 1]


def test_a_record_without_a_timestamp_has_no_age_and_one_from_the_future_none_below_zero(broker, client, topic):
    write(broker, topic, None)
    assert wire.produce(broker, topic, wire.batch([b"x"], timestamps=[wire.now_ms() + 600_000])).error_code == 0
    assert [hours(client, topic, start, 2) for start in (0, 1)] == [UNKNOWN, 0]


def test_markers_and_aborted_records_are_passed_over(broker, client, topic):
    transaction(client, topic, commit=True)
    transaction(client, topic, commit=False)
    wire.wait_for_end(broker, topic, 4)
    assert [hours(client, topic, start, 4) for start in range(4)] == [0, MARKERS_ONLY, MARKERS_ONLY, MARKERS_ONLY]
    write(broker, topic, 6)
    assert (hours(client, topic, 1, 5), hours(client, topic, 1, 4)) == (6, MARKERS_ONLY)


def test_a_record_in_or_behind_an_open_transaction_has_its_age(broker, client, topic):
    transaction(client, topic, commit=False)
    wire.wait_for_end(broker, topic, 2)
    transaction(client, topic)
    write(broker, topic, 6)
    assert [hours(client, topic, start, 4) for start in range(4)] == [0, 0, 0, 6]


def test_the_limit_of_bytes_spares_the_largest_lags_and_holds_for_later_calls(broker, client):
    broker.create("large", 6)
    for partition in range(6):
        write(broker, "large", *[2] * (partition + 1), value=bytes(900_000 // (partition + 1)), partition=partition)
    unread = {TopicPartition("large", number): Unread(0, number + 1) for number in range(6)}
    ages = Ages(client, 20_000, 1_500_000)
    assert list(map(in_hours, ages.of(unread).values())) == [UNKNOWN] * 4 + [2, 2]
    assert list(map(in_hours, ages.of(unread).values())) == [UNKNOWN] * 4 + [2, 2]  # these two are remembered
    assert set(map(in_hours, Ages(client, 20_000, 64 << 20).of(unread).values())) == {2}


def test_large_batches_cost_no_more_than_their_size(broker, client):
    broker.create("batches", 20)
    for partition in range(20):
        write(broker, "batches", 3, value=bytes(50_000), partition=partition)
    unread = {TopicPartition("batches", number): Unread(0, 1) for number in range(20)}
    assert list(map(in_hours, Ages(client, 20_000, 2_500_000).of(unread).values())) == [3] * 20


def on_page(page, client, topic, start, end):
    client.metadata([topic])
    ((age, is_bound),) = page.of(client, {TopicPartition(topic, 0): Unread(start, end)}).values()
    return in_hours(age), is_bound


def test_a_page_paces_a_group_that_advances_but_not_one_that_was_reset(broker, client, topic):
    for hours_ago in (9, 5, 1):
        write(broker, topic, hours_ago, value=bytes(900_000))
    page = GroupAges()
    seen = [on_page(page, client, topic, start, 3) for start in (0, 1, 2, 0)]
    assert seen == [(9, False), (5, False), (5, True), (9, False)]


def test_a_page_forgets_a_record_that_is_aborted(client, topic):
    page, producer = GroupAges(), RawProducer(client)
    producer.produce(topic, b"x")
    assert on_page(page, client, topic, 0, 1) == (0, False)
    producer.finish(False)
    eventually(lambda: on_page(page, client, topic, 0, 2) == (MARKERS_ONLY, False), timeout_s=20)


def test_hundreds_of_partitions_are_all_read(broker, client):
    broker.create("wide", 150)
    for partition in range(150):
        write(broker, "wide", 3, partition=partition)
    unread = {TopicPartition("wide", number): Unread(0, 1) for number in range(150)}
    assert list(map(in_hours, Ages(client, 20_000, 1 << 20).of(unread).values())) == [3] * 150


def test_what_cannot_be_read_in_time_or_at_all_is_unknown(broker, client, topic):
    write(broker, topic, 1, value=bytes(20 << 20), codec=Codec.ZSTD)
    assert hours(client, topic, 0, 1) == UNKNOWN  # it expands beyond the limit
    assert hours(client, topic, 1, 2, time_ms=300) == UNKNOWN  # no response ever has it
    assert hours(client, topic, 7, 9) == UNKNOWN  # out of range
    assert hours(client, "missing", 0, 1, time_ms=300) == UNKNOWN


def test_durations_are_shown_in_two_units():
    shown = [rounded_duration_text(each) for each in (0, 59_999, 60_000, 3_725_000, 90_000_000)]
    assert shown == ["0s", "59s", "1m0s", "1h2m", "1d1h"]
