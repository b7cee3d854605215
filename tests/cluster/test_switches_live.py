"""A transactional workload switches there and back, while the command and the brokers are killed at its requests."""

import contextlib
import itertools
import random
import threading

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

from tests import sized
from tests.cluster.test_backup_kills import after_step, die
from tests.cluster.test_switches import SWITCH, accepts, id_of, records
from tests.support.moves import Move, administer, commit, committed, origin_of
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET
from tests.support.transactions import transactional_producer

PARTITIONS = range(2)
TOPICS = "orders", "invoices"
pytestmark = [pytest.mark.timeout(1800)]


def settled(call):
    """Repeats a call of a transaction until its outcome is known. Returns whether it has succeeded."""
    while True:
        try:
            call(TIMEOUT_S)
        except KafkaException as error:
            if error.args[0].txn_requires_abort():
                return False
            if not error.args[0].retriable():
                raise
        else:
            return True


class Shop:
    """A till writes orders all the time. Between switches, `billing` makes some invoices and `audit` reads some."""

    def __init__(self, chance):
        self.chance, self.numbers = chance, itertools.count()
        self.ordered, self.audited = [], []

    @contextlib.contextmanager
    def ordering(self, cluster):
        till, stop = transactional_producer(cluster.bootstrap, "till"), threading.Event()

        def work():
            for turn in itertools.takewhile(lambda _: not stop.wait(0.02), itertools.count()):
                numbers = list(itertools.islice(self.numbers, 3))
                till.begin_transaction()
                with contextlib.suppress(KafkaException):  # an earlier record has been refused
                    for number in numbers:
                        till.produce("orders", b"%d" % number, partition=number % len(PARTITIONS))
                till.flush(TIMEOUT_S)
                if turn % 3 != 1 and settled(till.commit_transaction):
                    self.ordered += numbers
                else:
                    assert settled(till.abort_transaction)

        (thread := threading.Thread(target=work)).start()
        try:
            goal = len(self.ordered) + 6
            eventually(lambda: len(self.ordered) >= goal, "more orders")
            yield
        finally:
            stop.set()
            thread.join()

    def work(self, cluster, most):
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
        biller = transactional_producer(cluster.bootstrap, "biller")
        for group in ("billing", "audit"):
            with contextlib.closing(Consumer(settings | QUIET | {"group.id": group})) as consumer:
                consumer.assign([TopicPartition("orders", number) for number in PARTITIONS])
                orders = consumer.consume(most or self.chance.randint(1, 12), 2)
                positions = [each for each in consumer.position(consumer.assignment()) if each.offset >= 0]
                if orders and group == "audit":
                    self.audited += [int(each.value()) for each in orders]
                    consumer.commit(offsets=positions, asynchronous=False)
                elif orders:
                    biller.begin_transaction()
                    for each in orders:
                        biller.produce("invoices", each.value(), partition=each.partition())
                    biller.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), TIMEOUT_S)
                    biller.commit_transaction(TIMEOUT_S)


def numbers_in(cluster, topic):
    return sorted(int(each[3]) for _, _, own in records(cluster, topic) for each in own)


def is_open(cluster, topic):
    origin = origin_of(cluster, topic)
    return origin is None or origin.is_open


def refused_transaction(cluster, name):
    """Returns a producer whose transaction includes a closed partition, so that its abort sends a marker there."""
    producer = transactional_producer(cluster.bootstrap, name)
    producer.begin_transaction()
    producer.produce("orders", b"-1", partition=0)
    producer.flush(TIMEOUT_S)
    return producer


@pytest.fixture
def move(make_cluster):
    return Move(*(make_cluster(["odradek"], settings={"zookeeper.session.timeout.ms": "4000"}) for _ in range(2)))


def test_a_switch_is_killed_at_every_step(move):
    topic, way = move.topic(), move
    commit(move.old, "billing", topic, 4)
    move.ok("--once")
    for number in itertools.count(1):
        way.write(topic, 1)
        with after_step(number, die) as taken:
            way.run(*SWITCH)
        assert not (is_open(way.old, topic) and is_open(way.new, topic)), taken
        if len(taken) < number:
            break
        if number % 2 and not is_open(way.new, topic):
            way.ok("--give-up")
            assert (accepts(way.old, topic), accepts(way.new, topic)) == (True, False)
            continue
        way.ok(*SWITCH)
        assert (records(way.new, topic), committed(way.new, "billing", topic)[0]) == (records(way.old, topic), 4)
        assert (accepts(way.old, topic), accepts(way.new, topic)) == (False, True)
        way = way.back
    assert number > 50


@pytest.mark.parametrize("seed", sized.seeds(2))
def test_each_group_reads_each_record_once_and_a_failover_loses_none(move, seed):
    chance, way, late = random.Random(seed), move, None
    shop = Shop(chance)
    for topic in TOPICS:
        move.old.create_topic(topic, partitions=len(PARTITIONS))
    move.ok("--once")
    for turn in range(20):
        victim = chance.choice([None, None, way.old, way.new])

        def strike(victim=victim):
            (broker,) = (victim or die()).brokers
            broker.kill()
            broker.start()

        with shop.ordering(way.old):
            shop.work(way.old, None)
            if late:
                way.ok("--once")
                assert settled(late.abort_transaction)  # during the way back
            with after_step(chance.randint(1, 260), strike):
                way.run(*SWITCH)
            for cluster in (way.old, way.new):
                cluster.wait_ready()
                cluster.wait_topic("orders", len(PARTITIONS))
            assert not any(is_open(way.old, each) and is_open(way.new, each) for each in TOPICS)
            way.ok(*SWITCH, "--transaction-wait-ms", "60s")
        assert settled(refused_transaction(way.old, f"after-{turn}").abort_transaction)
        late = refused_transaction(way.old, f"during-{turn}")
        assert [records(way.new, each) for each in TOPICS] == [records(way.old, each) for each in TOPICS]
        way = way.back
    shop.work(way.old, 100_000)
    assert sorted(shop.audited) == numbers_in(way.old, "invoices") == numbers_in(way.old, "orders") == shop.ordered

    with shop.ordering(way.old):
        way.ok("--once")
    with shop.ordering(way.old):
        saved = f"orders.saved-{id_of(way.old, 'orders').hex()[:8]}"
    administer(way.new, "migrate --finish --without-source")
    with shop.ordering(way.new):
        way.back.ok("--once", "--reclaim", "--allow-risky")
    way.back.ok(*SWITCH)
    assert sorted(numbers_in(way.old, "orders") + numbers_in(way.old, saved)) == shop.ordered
