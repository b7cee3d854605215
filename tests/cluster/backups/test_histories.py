"""Drawn histories of a cluster and its backup, and a hundred nights of a healthy one. librdkafka is the judge."""

import concurrent.futures
import contextlib
import itertools
import random
import re
import threading
from typing import NamedTuple

import pytest
from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, TopicPartition, admin

from tests import sized
from tests.cluster.test_backup_kills import after_step, die
from tests.support import commands, wire
from tests.support.backups import content, transact
from tests.support.polling import eventually
from tests.support.transactions import transactional_producer

pytestmark = [
    pytest.mark.timeout(1800),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning"),
]

PLAIN, COMPACTED = ("orders", "users"), "prices"
OWN_RIGHTS = "add --principal User:ANONYMOUS --operation all --topic *"
ANY_ACL = admin.AclBindingFilter(
    admin.ResourceType.ANY,
    None,
    admin.ResourcePatternType.ANY,
    None,
    None,
    admin.AclOperation.ANY,
    admin.AclPermissionType.ANY,
)


class Seen(NamedTuple):
    """What librdkafka sees of a cluster."""

    topics: dict
    """The start, the end and the records of each. Of the compacted one, only the last record of each living key."""
    positions: dict
    acls: set

    @classmethod
    def of(cls, site):
        config = site.cluster.client_config
        client = admin.AdminClient(config)
        names = [name for name in client.list_topics(timeout=30).topics if not name.startswith("_")]
        topics = {name: content(config, name)[0] for name in names}
        if COMPACTED in topics:
            last = {each[2]: each for each in topics[COMPACTED][2]}
            topics[COMPACTED] = None, topics[COMPACTED][1], sorted(each for each in last.values() if each[3])
        rules = client.describe_acls(ANY_ACL).result(30)
        acls = {(each.principal, each.permission_type.name, each.name) for each in rules}
        return cls(topics, positions_of(client, "billing"), acls)


def positions_of(client, group):
    (future,) = client.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]).values()
    return {each.topic: each.offset for each in future.result(30).topic_partitions if each.offset >= 0}


class History:
    """Each public method is a step. Nothing expires, so each record that is deleted is a loss."""

    def __init__(self, site, other, chance):
        self.site, self.other, self.chance = site, other, chance
        self.values, self.runs, self.saved, self.restores = itertools.count(), {}, set(), 0
        site.acl(OWN_RIGHTS)
        site.fill(COMPACTED, config={"cleanup.policy": "compact", "delete.retention.ms": 1})

    def _topic(self):
        if (name := self.chance.choice(PLAIN)) not in self.site.topics():
            self.site.fill(name, "first")
        return name, *content(self.site.cluster.client_config, name)[0][:2]

    def write(self):
        self.site.cluster.produce(self._topic()[0], *(str(next(self.values)) for _ in range(3)))

    def transact(self):
        (name, _, end), outcomes = self._topic(), self.chance.choices("ca", k=2)
        transact(config := self.site.cluster.client_config, name, outcomes)
        eventually(lambda: content(config, name)[0][1] == end + 6)

    def change_prices(self):
        for _ in range(3):
            value = self.chance.choice([None, str(next(self.values)), str(next(self.values))])
            self.site.cluster.produce(COMPACTED, value, key=self.chance.choice("abc"))
        for _ in range(self.chance.randrange(3)):
            self.site.cluster.compact(COMPACTED)

    def delete(self):
        name, start, end = self._topic()
        if self.chance.random() < 0.4:
            self.site.cluster.delete_topic(name)
        else:
            self.site.run("delete-records", f"{name}:0:{self.chance.randint(start, end)}")

    def commit(self):
        name, start, end = self._topic()
        self.site.commit("billing", name, self.chance.randint(start, end))

    def change_rights(self):
        user, name = self.chance.choice(["alice", "eve"]), self.chance.choice(PLAIN)
        rule = f"--principal User:{user} --operation read --topic {name}"
        is_there = any(each[0] == f"User:{user}" and each[3] == name for each in self.site.acls())
        self.site.acl(f"remove {rule} --force" if is_there else f"add {rule} {'--deny' * (user == 'eve')}")

    def _command(self, site, action, *options):
        """Returns how it has ended, or None if it was killed."""
        words = "backup", action, str(site.place), *map(str, options), "-b", site.cluster.bootstrap_servers
        with after_step(self.chance.randint(1, 120) if self.chance.random() < 0.4 else 0, die):
            return commands.run(*words)
        return None

    def back_up(self):
        seen, options = Seen.of(self.site), self.chance.choice([[], ["--keep", 1], ["--keep", 1], ["--keep", 2]])
        options += self.chance.choice([[], [], [], ["--topic", COMPACTED], ["--exclude", "users"]])
        if done := self._command(self.site, "create", *options):
            assert done.code == 0, done.err
        kept = set()
        for number in self.site.runs("run") if (self.site.place / "backup.json").exists() else ():
            names = self.site.topics_of(number)
            if number not in self.runs and "--topic" not in options:
                assert names == seen.topics.keys() - set(options)
            run = self.runs.setdefault(number, seen)
            kept |= {(name, *record[:4]) for name in names - {COMPACTED} for record in run.topics[name][2]}
        assert self.saved <= kept
        self.saved = kept

    def restore(self):
        if not self.runs:
            return
        chance, other = self.chance, self.other
        entry = chance.choice(listed := self.site.backup("list"))
        names, gap = self.site.topics_of(entry["run"]), chance.choice([0, 0, 100])
        is_partial = not entry["whole"] or chance.random() < 0.4
        names = {chance.choice(sorted(names))} if is_partial else names
        options = ["--gap", gap, *(["--topic", *names, "--no-grants"] if is_partial else [])]
        options += [] if entry == listed[-1] and chance.random() < 0.7 else ["--run", entry["run"]]
        other.clear()
        other.acl(OWN_RIGHTS)
        while not (done := self._command(other, "restore", *options)):
            pass
        if done.code:
            assert re.search(rf"choose --run \d+ .* or --run {entry['run']} ", done.err), done.err
            assert not other.topics()
            other.restore(*options, "--run", entry["run"])
        run, found = self.runs[entry["run"]], Seen.of(other)
        topics = {name: (start, end + gap, records) for name, (start, end, records) in run.topics.items()}
        assert found.topics == {name: topics[name] for name in names}
        assert found.positions == {name: at for name, at in run.positions.items() if name in names}
        denies = {each for each in run.acls if each[0] == "User:ANONYMOUS" or (each[1] == "DENY" and each[2] in names)}
        assert found.acls == (denies if is_partial else run.acls)
        assert all(other.cluster.produce(name, "new", key="k")[0].offset == topics[name][1] for name in names)
        self.restores += 1


@pytest.mark.parametrize("seed", sized.seeds(10))
def test_whatever_reports_success_is_whole(site, other, small_steps, seed):
    history = History(site, other, chance := random.Random(seed))
    changes = [history.write, history.transact, history.change_prices, history.delete, history.commit]
    while history.restores < 4:
        for change in chance.choices([*changes, history.change_rights], k=3):
            change()
        history.back_up()
        if chance.random() < 0.5:
            history.restore()
    site.backup("check")


class Shop:
    """An application that is at work until it is stopped. Each transaction has an order's results and its position."""

    def __init__(self, site):
        self.site, self.rounds, self._is_stopped = site, 0, threading.Event()
        for name in ("orders", "invoices", "shop-totals-repartition"):
            site.fill(name)
        site.fill("totals", config={"cleanup.policy": "compact", "segment.ms": 500})
        site.fill("clicks", config={"retention.ms": 2_000, "segment.ms": 200})

    @contextlib.contextmanager
    def working(self):
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            work = pool.submit(self._work)
            try:
                yield lambda: work.result() if work.done() else self.rounds
            finally:
                self._is_stopped.set()
            work.result()

    def _work(self):
        cluster = self.site.cluster
        producer = transactional_producer(cluster.bootstrap_servers, wire.fresh_name("shop"))
        client = admin.AdminClient(cluster.client_config)
        with contextlib.closing(Consumer({**cluster.client_config, "group.id": "billing"})) as consumer:
            while not self._is_stopped.wait(0.02):
                number = str(self.rounds)
                cluster.produce("orders", number)
                cluster.produce("clicks", number)
                for is_aborted in [True, False] if self.rounds % 4 == 0 else [False]:
                    producer.begin_transaction()
                    producer.produce("invoices", number)
                    producer.produce("totals", None if self.rounds % 7 == 0 else number, str(self.rounds % 5))
                    producer.produce("shop-totals-repartition", number)
                    position = TopicPartition("orders", 0, self.rounds + 1)
                    producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), 30)
                    assert not producer.flush(30)
                    (producer.abort_transaction if is_aborted else producer.commit_transaction)(30)
                if self.rounds % 3 == 0:
                    (purge,) = client.delete_records([TopicPartition("shop-totals-repartition", 0, -1)]).values()
                    purge.result(30)
                self.rounds += 1


def test_the_nightly_backup_of_a_healthy_cluster_keeps_still(site, other):
    shop, nights = Shop(site), sized.count(100)
    with shop.working() as rounds:
        eventually(lambda: rounds() and content(site.cluster.client_config, "clicks")[0][0], "retention at work")
        for night in range(nights):
            before = rounds()
            eventually(lambda before=before: rounds() > before + 2)
            if night % 3 == 0:
                site.cluster.compact("totals")
            told = site.create("--keep", 2).err
            assert ("warning" in told, "keeps its earlier records" in told) == (False, False), told
    assert site.runs("run") == [nights - 1, nights]
    other.restore()
    position = positions_of(client := admin.AdminClient(other.cluster.client_config), "billing")["orders"]
    assert 0 < position <= len(other.values("orders"))
    assert other.values("invoices")[:position] == list(map(str, range(position)))
    assert len(client.list_topics(timeout=30).topics.keys() & site.topics()) == 5
