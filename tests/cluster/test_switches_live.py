"""A transactional workload switches there and back, while the command and the brokers are killed at its requests.

Other topics are deleted and created again meanwhile.
"""

import contextlib
import itertools
import random
import re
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


class Sidelines:
    """Topics that come and go. `live` has the values that the serving cluster must have in each."""

    NAMES = "prices", "report", "app-counts-repartition"

    def __init__(self, chance):
        self.chance, self.numbers = chance, itertools.count()
        self.live = {}

    def change(self, way):
        for name in self.chance.sample(self.NAMES, self.chance.randint(0, 2)):
            if self.live.pop(name, None) is not None:
                way.old.delete_topic(name)
            if self.chance.random() < 0.7:
                way.topic(0, name)
                self.live[name] = list(itertools.islice(self.numbers, self.chance.randint(0, 2)))
                for number in self.live[name]:
                    way.write(name, 1, b"%d" % number)
                commit(way.old, name, name, len(self.live[name]))

    def cure(self, way):
        """Follows the advice for each stale copy. No record that the target had may be lost by that."""
        kept, done = self.kept(way.new), way.run("--once")
        stale = set(re.findall(r"--reclaim --topic ([\w.-]+)", done.err))
        assert (done.code, stale <= {"prices", "report"}) == (int(bool(stale)), True), done
        audited = min(committed(way.old, "audit", "orders")[0], way.end("orders"))
        assert committed(way.new, "audit", "orders")[0] == audited
        for name in stale:
            way.ok("--once", "--reclaim", "--topic", name, "--allow-risky")
        assert kept <= self.kept(way.new)

    def kept(self, cluster):
        names = re.findall(r"\S*(?:prices|report)\S*", administer(cluster, "topics list"))
        return {number for name in names for number in numbers_in(cluster, name)}

    def check(self, cluster):
        listed = administer(cluster, "topics list").split()
        assert {name for name in self.NAMES if name in listed and is_open(cluster, name)} == self.live.keys()
        for name, numbers in self.live.items():
            assert (numbers_in(cluster, name), committed(cluster, name, name)[0]) == (numbers, len(numbers))
        for name in set(self.NAMES).intersection(listed) - self.live.keys():
            cluster.delete_topic(name)  # as the switch has advised, since the name may be needed again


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
    shop, sidelines = Shop(chance), Sidelines(chance)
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
            for _ in range(chance.randint(1, 2)):
                sidelines.change(way)
                sidelines.cure(way)
            if late:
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
        sidelines.check(way.new)
        way = way.back
    shop.work(way.old, 100_000)
    assert sorted(shop.audited) == numbers_in(way.old, "invoices") == numbers_in(way.old, "orders") == shop.ordered

    with shop.ordering(way.old):
        way.ok("--once")
    with shop.ordering(way.old):
        saved = f"saved.orders.{id_of(way.old, 'orders').hex()[:8]}"
    administer(way.new, "migrate --finish --without-source")
    with shop.ordering(way.new):
        way.back.ok("--once", "--reclaim", "--allow-risky")
    way.back.ok(*SWITCH)
    assert sorted(numbers_in(way.old, "orders") + numbers_in(way.old, saved)) == shop.ordered
