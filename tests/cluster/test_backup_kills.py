"""`odradek backup` is killed at each of its steps, and so are brokers at drawn ones. A step is a request or a write."""

import contextlib
import itertools
import random
import threading

import pytest

from odradek.copying.copier import cluster_source
from odradek.copying.copier.rounds import Copier
from odradek.copying.groups import Group, read_groups, set_positions
from odradek.log.remote.store.folder import FolderStore
from odradek.network.client.connection import Connection
from tests import sized
from tests.support import commands, wire
from tests.support.backups import backup, content, take_small_steps, transact
from tests.support.copy_models import Killed, ModelTarget
from tests.support.polling import eventually

WRITES = ("put", "add", "sync_names", "replace", "delete")
STEPS = [(Connection, "send_request"), *((FolderStore, name) for name in WRITES)]
BILLING = Group("billing", is_share=False)
pytestmark = [
    pytest.mark.timeout(900),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnhandledThreadExceptionWarning"),
]


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    take_small_steps(monkeypatch)


@contextlib.contextmanager
def after_step(number, act):
    """Calls `act` after that step. If it raises `Killed`, nothing more leaves the process. Yields the steps so far."""
    taken, dead, lock = [], threading.Event(), threading.RLock()

    def counted(original):
        def step(*arguments, **options):
            with lock:
                if dead.is_set():
                    raise Killed
                result = original(*arguments, **options)
                taken.append(original.__name__)
                if len(taken) == number:
                    dead.set()
                    act()
                    dead.clear()
                return result

        return step

    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
        for owner, name in STEPS:
            patch.setattr(owner, name, counted(getattr(owner, name)))
        yield taken


def die():
    raise Killed


class Shop:
    """A transactional topic with a group."""

    def __init__(self, cluster, replicas):
        self.cluster, self.config = cluster, {"bootstrap.servers": cluster.bootstrap}
        cluster.create_topic("orders", partitions=2, replication_factor=replicas)
        transact(self.config, "orders", "cacca", 2)
        eventually(lambda: [each[1] for each in content(self.config, "orders")] == [15, 15])
        self.move(6)

    def move(self, offset):
        with self.cluster.client() as client:
            set_positions(client, BILLING, {("orders", 1): (offset, "")})

    def state(self):
        with self.cluster.client() as client:
            return content(self.config, "orders"), read_groups(client)[0].get(BILLING)

    def backup(self, *arguments):
        return backup(self.cluster.bootstrap, *arguments)

    def assert_open(self):
        with self.cluster.client() as client:
            response = client.call_leader("orders", 0, wire.produce_request("orders", wire.batch([b"new"])))
        assert response.responses[0].partition_responses[0].base_offset == 15


def test_a_backup_is_killed_at_every_step(make_cluster, tmp_path):
    shop = Shop(make_cluster(["odradek"]), 1)
    expected, _ = shop.state()
    for number in itertools.count(1):
        place = tmp_path / f"backup-{number}"
        with after_step(number, die) as taken:
            shop.backup("create", place, "--topic", "orders", "--keep", 1)
        if len(taken) < number:
            break
        listed = commands.run("backup", "list", str(place), "--output", "json")
        if not listed.code and listed.json:
            backup(None, "check", place)
        shop.backup("create", place, "--topic", "orders", "--keep", 1)
        shop.backup("restore", place, "--topic", "orders", "--as", f"copy-{number}")
        assert content(shop.config, f"copy-{number}") == expected, taken
    assert {*WRITES, "send_request"} <= set(taken)


def test_a_restore_is_killed_at_every_step(make_cluster, tmp_path):
    shop = Shop(make_cluster(["odradek"]), 1)
    expected = shop.state()
    shop.backup("create", tmp_path / "backup")
    for number in itertools.count(1):
        shop.move(1)
        shop.cluster.delete_topic("orders")
        with after_step(number, die) as taken:
            shop.backup("restore", tmp_path / "backup")
        if len(taken) < number:
            break
        shop.backup("restore", tmp_path / "backup")
        assert shop.state() == expected, taken
        shop.assert_open()
    assert number > 10


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_brokers_are_killed_at_drawn_steps(make_cluster, tmp_path, seed):
    chance, shop = random.Random(seed), Shop(make_cluster(["odradek"] * 3), 3)
    expected = shop.state()

    def disturbed(*arguments):
        """The command need not outlast the kill, but then its repetition must finish."""
        victim = chance.choice(shop.cluster.brokers)
        with after_step(chance.randint(1, 45), victim.kill):
            commands.run("backup", *map(str, arguments), "-b", shop.cluster.bootstrap)
        if victim not in shop.cluster.running:
            victim.wait_forgotten()
            victim.start()
            shop.cluster.wait_ready()
        eventually(lambda: not commands.run("cluster", "health", "-b", shop.cluster.bootstrap).code)
        shop.backup(*arguments)

    disturbed("create", tmp_path / "backup")
    shop.move(1)
    shop.cluster.delete_topic("orders")
    disturbed("restore", tmp_path / "backup")
    assert shop.state() == expected
    shop.assert_open()


@pytest.mark.parametrize("kind", ["odradek", "kafka"])
def test_a_source_that_is_truncated_and_grows_again_between_two_rounds_fails(make_cluster, kind):
    cluster = make_cluster([kind] * 2)
    leader, follower = cluster.brokers
    topic = cluster.create_topic(assignment=[[0, 1]], min_isr=1, configs={"unclean.leader.election.enable": "true"})

    def write(broker, *values):
        for value in values:
            eventually(lambda value=value: not wire.produce(broker, topic, wire.batch([value])).error_code)

    write(leader, b"both")
    follower.stop()
    write(leader, b"lost")
    with cluster.client() as client:
        copier = Copier(cluster_source.ClusterSource(client), target := ModelTarget(), client.clock, [topic])
        copier.catch_up()
        leader.stop()
        follower.start()
        follower.wait_listening()
        write(follower, b"other", b"later")
        copier.catch_up()
    assert "was truncated at the source below offset 2" in copier.failures[topic]
    assert [each.value for each in target.copies[topic, 0].records] == [b"both", b"lost"]
