"""When brokers take each other for twins, and when they may delete."""

from contextlib import suppress
from random import Random

import pytest

from odradek.broker.tiering.twins import Tokens, TwinWatch
from odradek.log.remote.intent import Contradiction
from odradek.log.remote.presence import end_contest, is_contested
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import presence_key
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from tests.support.memory_store import MemoryStore


class World:
    """A ZooKeeper is a set of tokens."""

    def __init__(self):
        self.store, self.clock, self.chance = MemoryStore(), ManualClock(), SeededChance("twins")
        self.running, self.is_zookeeper_up = [], True

    def start(self, zookeeper, delete_delay_ms=60_000):
        tokens = Tokens(
            lambda token: zookeeper.add(token) or True if self.is_zookeeper_up else None,
            lambda token: token in zookeeper if self.is_zookeeper_up else None,
        )
        self.running.append(watch := TwinWatch(self.store, "id", tokens, delete_delay_ms, self.clock, self.chance))
        watch.due_ms = 0
        return watch

    def run(self, ms):
        """Returns those that were allowed to delete at some time."""
        sole = set()
        for _ in range(ms // 100):
            for watch in (each for each in self.running if each.due_ms <= self.clock.monotonic_ms()):
                with suppress(StoreError):
                    watch.look()
                watch.due_ms = self.clock.monotonic_ms() + watch.delay_ms
            sole |= {each for each in self.running if each.is_sole()}
            self.clock.advance(100)
        return sole


@pytest.fixture
def world():
    return World()


def test_an_idle_cluster_writes_once_for_each_start(world):
    zookeeper = set()
    brokers = {world.start(zookeeper) for _ in range(3)}
    assert (world.run(15_000), world.run(10_000)) == (set(), brokers)
    version = world.store.get(presence_key("id")).version
    world.run(60_000)
    assert (world.store.get(presence_key("id")).version, len(zookeeper)) == (version, 3)


@pytest.mark.parametrize("delete_delay_ms", [0, 60_000], ids=["a hasty copy", "an equal copy"])
@pytest.mark.parametrize("delay_ms", [100, 3_100, 30_000])
def test_a_copy_of_a_running_cluster_never_deletes(world, delete_delay_ms, delay_ms):
    original = world.start(zookeeper := set())
    world.run(delay_ms)
    copies = {world.start(copied, delete_delay_ms) for copied in [set(zookeeper)] * 2}
    assert copies.isdisjoint(world.run(60_000))
    assert all(each.has_twin for each in (original, *copies))


def test_a_deletion_looks_first(world):
    copy = world.start(set())
    world.run(30_000)
    copy.allow("data/x", is_deletion=True)
    world.start(set()).look()
    with pytest.raises(Contradiction, match="odradek remote accept --cluster-id=id"):
        copy.allow("data/x", is_deletion=True)


def test_the_alarm_outlasts_restarts_and_returns_if_both_still_run(world):
    first, second = set(), set()
    world.start(first), world.start(second)
    world.run(10_000)
    world.running.clear()
    twins = world.start(first), world.start(second)
    assert not world.run(30_000)
    end_contest(world.store, "id")
    assert not world.run(30_000)
    world.running.pop()
    end_contest(world.store, "id")
    assert (world.run(30_000), twins[0].problem) == ({twins[0]}, None)


def test_a_damaged_object_stops_deletions_until_it_is_accepted(world):
    watch = world.start(set())
    world.run(30_000)
    world.store.put(presence_key("id"), b"{")
    with pytest.raises(StoreError, match="remote accept"):
        watch.allow("data/x", is_deletion=True)
    assert is_contested(world.store, "id")


@pytest.mark.parametrize("seed", range(20))
def test_restarts_outages_and_restores_raise_no_alarm(world, seed):
    rng, zookeeper = Random(seed), set()
    for _ in range(60):
        event = rng.choice(["start", "start", "stop", "zookeeper", "store", "restore"])
        if event == "start":
            world.start(zookeeper)
        elif event == "stop" and world.running:
            world.running.pop(rng.randrange(len(world.running)))
        elif event == "zookeeper":
            world.is_zookeeper_up ^= True
        elif event == "store":
            world.store.fail(rng.choice(["get", "replace"]), times=rng.randrange(1, 4))
        elif event == "restore":
            world.running.clear()
            zookeeper = set()
        world.run(rng.choice([0, 100, 6_000]))
        assert not any(each.has_twin for each in world.running)
    world.is_zookeeper_up = True
    world.start(zookeeper)
    world.run(200_000)
    assert all(each.is_sole() for each in world.running)
