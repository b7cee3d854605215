"""A running transactional application moves by the steps of docs/kafka/migration.md, and reads each record once."""

import contextlib
import itertools
import re
import shlex
import threading

import pytest
from confluent_kafka import Consumer

from tests.reference import kafka
from tests.support import kafka4, wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.moves import following
from tests.support.paths import ROOT
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET
from tests.support.transactions import read_committed, transactional_producer

PAGE = (ROOT / "docs" / "kafka" / "migration.md").read_text(encoding="utf-8")
PARTITIONS = range(3)


class Shop:
    """It writes orders, the group `billing` turns each into an invoice, and `audit` reads them more slowly."""

    def __init__(self):
        self.numbers = itertools.count()
        self.ordered, self.audited = [], []

    @contextlib.contextmanager
    def running(self, cluster, takes_orders=True):
        stop, failures = threading.Event(), []

        def work():
            try:
                self._work(cluster.bootstrap, stop, takes_orders)
            except Exception as error:
                failures.append(error)

        (thread := threading.Thread(target=work)).start()
        try:
            yield
        finally:
            stop.set()
            thread.join()
            assert not failures

    def _work(self, bootstrap, stop, takes_orders):
        till, biller = (transactional_producer(bootstrap, name) for name in ("till", "biller"))
        settings = {"bootstrap.servers": bootstrap, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        billing, audit = (Consumer(settings | QUIET | {"group.id": name}) for name in ("billing", "audit"))
        with contextlib.closing(billing), contextlib.closing(audit):
            billing.subscribe(["orders"])
            audit.subscribe(["orders"])
            for turn in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
                if takes_orders:
                    self._order(till, commits=turn % 4 != 2)
                if orders := billing.consume(4 if takes_orders else 500, 0.05):
                    biller.begin_transaction()
                    for each in orders:
                        biller.produce("invoices", each.value(), partition=each.partition())
                    positions = [each for each in billing.position(billing.assignment()) if each.offset >= 0]
                    biller.send_offsets_to_transaction(positions, billing.consumer_group_metadata(), TIMEOUT_S)
                    biller.commit_transaction(TIMEOUT_S)
                if orders := audit.consume(2 if takes_orders else 500, 0.05):
                    self.audited += [int(each.value()) for each in orders]
                    audit.commit(asynchronous=False)

    def _order(self, till, commits):
        numbers = list(itertools.islice(self.numbers, 7))
        till.begin_transaction()
        for number in numbers:
            till.produce("orders", b"%d" % number, partition=number % len(PARTITIONS))
        till.flush(TIMEOUT_S)
        (till.commit_transaction if commits else till.abort_transaction)(TIMEOUT_S)
        self.ordered += numbers if commits else []

    def wait_for_more(self):
        goal = len(self.audited) + 20
        eventually(lambda: len(self.audited) >= goal, "more audited orders")


def contents(cluster, topic):
    found = read_committed(cluster.bootstrap, topic, PARTITIONS)
    return [(number, each.offset(), each.timestamp(), int(each.value())) for number in found for each in found[number]]


def running_source(kind, directory, chroot):
    if kind == "kafka":
        kafka.require()
        return running_cluster(["kafka"], directory, chroot)
    return kafka4.running_kafka4(kind, directory, chroot)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("kind", ["odradek", "kafka", "kafka-4"])
def test_each_group_reads_each_record_once(kind, make_cluster, chroot, tmp_path):
    new, shop, output = (
        make_cluster(["odradek"] * 3, settings={"zookeeper.session.timeout.ms": "4000"}),
        Shop(),
        tmp_path / "out",
    )
    with running_source(kind, tmp_path / "old", chroot) as old:
        plan, follow, finish = (
            [*shlex.split(each.replace("kafka:9092", old.bootstrap).replace("odradek:9092", new.bootstrap)), "-r", "3"]
            for each in re.findall(r"^ *odradek (migrate --from kafka:9092 .*)$", PAGE, re.MULTILINE)
        )

        def wait_for_copy(topic, offset):
            leaders = lambda: (wire.list_offset(each, topic, -1).offset for each in new.running)  # noqa: E731
            eventually(lambda: max(leaders()) > offset, output.read_text)

        for topic in ("orders", "invoices"):
            old.create_topic(topic, partitions=len(PARTITIONS))
        with contextlib.ExitStack() as followers:
            with shop.running(old):
                shop.wait_for_more()
                assert "Would move topic orders." in run(*plan).out
                with following(follow, output):
                    wait_for_copy("invoices", 0)
                follower = followers.enter_context(following(follow, output))
                wait_for_copy("orders", wire.list_offset(old.brokers[0], "orders", -1).offset)
                new.brokers[1].kill()
                shop.wait_for_more()
                new.brokers[1].start()
                new.wait_ready()
                refused = run(*finish, "--quiet-ms", "2000")
                assert (refused.code, "topic orders is being written" in refused.err) == (1, True), refused
            assert len(shop.audited) < len(shop.ordered), "a group is behind"
            wait_for_copy("orders", contents(old, "orders")[0][1])
            done = run(*finish, "--quiet-ms", "500")
            assert done.code == 0, done
            assert follower.wait(TIMEOUT_S) == 0, output.read_text()
        assert [contents(new, each) for each in ("orders", "invoices")] == [
            contents(old, each) for each in ("orders", "invoices")
        ]
        with old.client() as client:
            assert {name for name, each in client.metadata().topics.items() if not each.internal} == {
                "orders",
                "invoices",
            }
    with shop.running(new):
        shop.wait_for_more()
    with shop.running(new, takes_orders=False):
        eventually(lambda: len(shop.audited) >= len(shop.ordered) <= len(contents(new, "invoices")), "all orders")
    assert sorted(shop.audited) == sorted(each[3] for each in contents(new, "invoices")) == shop.ordered
    assert "The lag is" in output.read_text()
