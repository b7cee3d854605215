"""The mistakes of a recovery, on real brokers: files, ZooKeeper or a manifest are lost or go back in time."""

import re
import shlex
import shutil
import time

import pytest

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests.support import wire
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.release_data import read
from tests.support.releases import ROLLING_RELEASES, run_from, source_of
from tests.support.replication import leader_of, wait_in_sync
from tests.support.tiering import TIERED_TOPIC, folder_settings, local_start, objects_in, wait_tiered, write
from tests.support.zookeeper import zookeeper_client

TOPIC = "orders"
TOPIC_RESOURCE = 2
SETTINGS = {"zookeeper.session.timeout.ms": "4000", "auto.leader.rebalance.enable": "false"}
DELETION_S = 2.5
"""Longer than the delay of a deletion and several runs of the tasks."""


class Site:
    """One partition on every broker. `values` are its records, from offset 0 on."""

    def __init__(self, cluster, store):
        self.cluster, self.store, self.values = cluster, store, []
        self.first = cluster.brokers[0]

    def create(self, configs=TIERED_TOPIC):
        self.cluster.create_topic(
            TOPIC, [[each.broker_id for each in self.cluster.brokers]], min_isr=1, configs=configs
        )
        return self

    def configure(self, **configs):
        self.cluster.alter_configs(TOPIC_RESOURCE, TOPIC, {key.replace("_", "."): it for key, it in configs.items()})

    def append(self, broker=None):
        """One record, as a producer that retries. Returns its offset."""
        value = b"retried-%d" % len(self.values)

        def attempt():
            answer = wire.produce(broker or self.first, TOPIC, wire.batch([value]))
            return None if answer.error_code else answer

        self.values.append(value)
        return eventually(attempt).base_offset

    def fill(self, broker=None, is_tiered=True):
        """Three segments, which leave the disks."""
        assert self.append(broker) == len(self.values) - 1
        self.values += write(broker or self.first, TOPIC, 49, f"from-{len(self.values)}")
        if is_tiered:
            wait_tiered(self.cluster.running, TOPIC, len(self.values) - 15)
        return self

    def forget_disks(self):
        """The records that were not uploaded go with them."""
        uploaded = local_start(self.first, TOPIC)
        self.cluster.kill()
        for broker in self.cluster.brokers:
            shutil.rmtree(broker.data)
        del self.values[uploaded:]

    def start_empty(self):
        """After `forget_disks`."""
        self.cluster.start()
        eventually(lambda: "odradek log give-up --missing" in " ".join(self.health().out.split()))
        assert run("log", "give-up", "--missing", "-b", self.cluster.bootstrap).code == 0

    def restart(self, *brokers):
        for broker in brokers or self.cluster.brokers:
            broker.stop()
            broker.start()
        self.cluster.wait_ready()

    def stored(self):
        return [value for _, _, value in read(self.cluster.bootstrap, TOPIC, isolation="read_uncommitted")]

    def data(self):
        return [key for key in objects_in(self.store) if key.startswith("data/")]

    def keeps(self, data):
        time.sleep(DELETION_S)
        return set(data) <= set(self.data())

    @property
    def manifest(self):
        [path] = self.store.glob(f"manifests/*/{TOPIC}/*/0.json")
        return path

    def remote(self, *words):
        return run("remote", *words, "--store", self.store.as_uri())

    def health(self):
        return run("cluster", "health", "--disk-warning", "100", "-b", self.cluster.bootstrap)

    def advice(self, verb):
        """The command that the health check names."""
        pattern = f"`odradek remote ({verb} [^`]+)`"
        found = eventually(lambda: (done := self.health()).code and re.search(pattern, done.out), self.first.log_tail)
        return shlex.split(found[1])

    def follow_advice(self, verb, *options):
        done = self.remote(*self.advice(verb), *options)
        assert done.code == 0, done.err
        eventually(lambda: self.health().code == 0, lambda: self.health().out)
        return done

    def znodes(self):
        """A backup of ZooKeeper."""
        with zookeeper_client(self.cluster.zookeeper) as client:
            found, paths = {}, [f"/{name}" for name in client.get_children("/")]
            for path in paths:
                data, stat = client.get(path)
                if not stat.ephemeralOwner:
                    found[path] = data
                    paths += [f"{path}/{name}" for name in client.get_children(path)]
            return found

    def restore(self, znodes):
        with zookeeper_client(self.cluster.zookeeper) as client:
            client.ensure_path("/")
            for name in client.get_children("/"):
                client.delete(f"/{name}", recursive=True)
            for path, data in znodes.items():
                client.create(path, data)


@pytest.fixture
def site(make_cluster, tmp_path):
    def make(brokers=1, **more):
        settings = folder_settings(tmp_path / "store") | SETTINGS | more
        return Site(make_cluster(["odradek"] * brokers, settings=settings), tmp_path / "store")

    return make


def test_a_follower_without_its_checkpoints_leads_and_deletes_nothing(site):
    it = site(2).create().fill()
    data, (leader, follower) = it.data(), it.cluster.brokers
    follower.stop()
    for name in ("remote-log-start-checkpoint", "leader-epoch-checkpoint"):
        (follower.replica(TOPIC, 0) / name).unlink()
    it.restart(follower)
    wait_in_sync(it.cluster, TOPIC)
    leader.stop()
    it.fill(follower)
    assert it.keeps(data)
    assert it.stored() == it.values


def test_an_earlier_manifest_of_a_topic_whose_tiering_was_once_off(site):
    it = site().create()
    eventually(lambda: objects_in(it.store))
    it.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    eventually(lambda: b'"was_cut":true' in it.manifest.read_bytes())
    it.configure(remote_storage_enable="true")
    earlier = it.fill().manifest.read_bytes()
    data = it.fill().data()
    it.first.stop()
    it.manifest.write_bytes(earlier)
    it.restart()
    assert it.append() == 100
    assert it.keeps(data)
    answer = wire.fetch(it.first, TOPIC, 60, max_wait_ms=500)
    assert (answer.error_code, wire.records_of(answer)) == (ErrorCode.REPLICA_NOT_AVAILABLE, [])
    assert (done := it.remote("verify")).code == 1
    assert "the manifest has gone back" in done.out
    it.follow_advice("rebuild")
    assert (it.fill().stored(), it.remote("verify").code) == (it.values, 0)


def test_zookeeper_from_before_the_topic_was_tiered_and_its_retention_raised(site):
    it = site().create({"segment.bytes": "16384", "retention.ms": "1"})
    backup = it.znodes()
    it.configure(remote_storage_enable="true", retention_ms="-1", local_retention_bytes="1")
    data = it.fill().data()
    it.first.stop()
    it.restore(backup)
    it.restart()
    accept = it.advice("accept")
    assert it.keeps(data)
    assert (done := it.remote(*accept)).code == 130
    assert "retention.ms is 1, and was -1" in done.out
    it.configure(remote_storage_enable="true", retention_ms="-1", local_retention_bytes="1")
    eventually(lambda: "as before" in it.health().out)
    it.follow_advice("accept", "--force")
    assert it.fill().stored() == it.values
    it.configure(retention_ms="1")
    eventually(lambda: not set(data) & set(it.data()))


def first_offsets(it):
    return [wire.fetch(broker, TOPIC, 0, replica_id=-2).log_start_offset for broker in it.cluster.brokers]


@pytest.mark.parametrize("is_disabled_again", [False, True])
def test_zookeeper_from_when_tiering_was_disabled(site, is_disabled_again):
    it = site(2).create()
    eventually(lambda: objects_in(it.store))
    it.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    eventually(lambda: b'"was_cut":true' in it.manifest.read_bytes())
    backup = it.znodes()
    it.configure(remote_storage_enable="true")
    data = it.fill().data()
    it.cluster.stop()
    it.restore(backup)
    it.cluster.start()
    assert "remote.storage.enable is false, and was true" in it.remote(*it.advice("accept")).out
    assert it.keeps(data)
    assert (first_offsets(it), it.stored()) == ([0, 0], it.values)
    if is_disabled_again:
        it.follow_advice("accept", "--force")
        eventually(lambda: not it.data() and all(first_offsets(it)))
        return
    it.configure(remote_storage_enable="true")
    eventually(lambda: "as before" in it.health().out)
    it.follow_advice("accept", "--force")
    wait_in_sync(it.cluster, TOPIC)
    assert it.fill(it.cluster.brokers[leader_of(it.cluster, TOPIC, 0)]).stored() == it.values


def test_a_restored_retention_spares_a_log_that_has_all_its_records(site):
    it = site(**{"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0"})
    it.create({"segment.bytes": "16384", "retention.ms": "1"})
    backup = it.znodes()
    it.configure(remote_storage_enable="true", retention_ms="-1")
    it.fill(is_tiered=False)
    eventually(lambda: b'["000' in it.manifest.read_bytes(), "a committed upload", ignoring=(ValueError,))
    data = it.data()
    it.first.stop()
    it.restore(backup)
    it.restart()
    eventually(lambda: "the topic is not tiered" in it.health().out)
    assert (it.keeps(data), first_offsets(it)) == (True, [0])
    it.configure(remote_log_delete_on_disable="true")
    it.follow_advice("accept", "--force")
    eventually(lambda: all(first_offsets(it)))


@pytest.mark.parametrize("lost", [["manifests"], ["manifests", "intents"]], ids="+".join)
def test_the_manifest_and_the_disk_are_lost(site, lost):
    it = site().create().fill()
    data = it.data()
    it.forget_disks()
    for folder in lost:
        shutil.rmtree(it.store / folder)
    it.start_empty()
    assert it.keeps(data)
    assert wire.produce(it.first, TOPIC, wire.batch([b"early"])).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert "would be rebuilt" in it.remote(*it.advice("rebuild"), "--dry-run").out
    if "intents" in lost:  # then nothing shows that the settings are the latest
        assert "odradek remote accept" in it.remote(*it.advice("rebuild")).err
        it.follow_advice("accept", "--force")
    else:
        it.follow_advice("rebuild")
    assert it.fill().stored() == it.values


@pytest.mark.parametrize("is_damaged", [False, True])
def test_an_object_that_vanishes_or_is_damaged_is_uploaded_again(site, is_damaged):
    it = site().create(TIERED_TOPIC | {"local.retention.bytes": "-2"}).fill(is_tiered=False)
    eventually(lambda: it.manifest.read_bytes().count(b'["000') == 3, ignoring=(ValueError,))
    part = it.store / next(key for key in it.data() if key.endswith(".log"))
    part.write_bytes(part.read_bytes()[:-1] + b"!") if is_damaged else part.unlink()
    it.configure(local_retention_bytes="1")
    wait_tiered([it.first], TOPIC, 45)
    assert it.stored() == it.values
    eventually(lambda: it.remote("verify", "--strict").code == it.health().code == 0)


def test_no_marker_and_no_record_lands_before_the_store_when_the_only_disk_is_lost(site):
    it = site().create().fill()
    it.forget_disks()
    away = it.store.rename(it.store.with_name("away"))
    it.start_empty()
    topics = [WritableTxnMarkerTopic(name=TOPIC, partition_indexes=[0])]
    marker = WriteTxnMarkersRequest(markers=[WritableTxnMarker(producer_id=7, topics=topics)])
    for _ in range(2):
        time.sleep(3.5)  # longer than a leader waits that knows of no loss
        [answer] = wire.call(it.first, marker, 1).markers[0].topics[0].partitions
        produced = wire.produce(it.first, TOPIC, wire.batch([b"early"]))
        assert answer.error_code == produced.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        it.restart()
    away.rename(it.store)
    assert it.fill().stored() == it.values


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_a_leader_with_an_intact_log_takes_writes_while_the_store_is_down(site, ending):
    it = site().create().fill()
    getattr(it.first, ending)()
    away = it.store.rename(it.store.with_name("away"))
    it.cluster.start()
    assert it.append() == 50
    away.rename(it.store)
    assert it.fill().stored() == it.values


def test_all_disks_are_lost_and_the_backup_of_zookeeper_is_three_elections_old(site):
    it = site(2).create().fill()
    backup = it.znodes()
    for broker in (it.first, it.cluster.brokers[1], it.first):
        it.restart(broker)
        wait_in_sync(it.cluster, TOPIC)
    it.cluster.elect(TOPIC, 0)
    it.fill().forget_disks()
    it.restore(backup)
    it.start_empty()
    wait_in_sync(it.cluster, TOPIC)
    it.cluster.elect(TOPIC, 0)  # either of the empty replicas may have been elected
    eventually(lambda: wire.list_offset(it.first, TOPIC, -1).offset == len(it.values), it.first.log_tail)
    assert it.fill().stored() == it.values
    it.follow_advice("accept", "--force")


@pytest.mark.parametrize("fills", [0, 1, 3], ids=["it only starts", "it takes writes", "it passes the original"])
def test_a_rehearsal_starts_an_old_copy_of_the_cluster_on_the_same_store(site, zookeeper, tmp_path, fills):
    """They do not notice each other, as with an earlier release: each has a `presence` of its own."""
    it = site().create().fill()
    it.first.stop()
    cluster = Cluster(
        ["odradek"], tmp_path / "copy", f"{zookeeper}/{tmp_path.name}", folder_settings(tmp_path / "view")
    )
    for name in ("manifests", "intents", "data"):
        (tmp_path / "view" / name).symlink_to(it.store / name)
    copy = Site(cluster, it.store)
    copy.restore(it.znodes())
    shutil.copytree(it.first.data, copy.first.data)
    it.restart()
    data = it.fill().data()
    copy.values = it.values[: local_start(it.first, TOPIC)]
    try:
        cluster.start()
        eventually(lambda: wire.list_offset(copy.first, TOPIC, -1).offset == len(copy.values), copy.first.log_tail)
        for _ in range(fills):
            copy.fill()
    finally:
        cluster.kill()
    # One batch closes the original's segment, so that its log has a known end when it looks at the store.
    values = [b"original-%d" % number for number in range(60)]
    values[0] = values[0].ljust(12_000)
    assert wire.produce(it.first, TOPIC, wire.batch(values)).error_code == 0
    it.values += values
    if fills:
        it.advice("displace")
    if len(copy.values) > len(it.values):
        assert wire.produce(it.first, TOPIC, wire.batch([b"refused"])).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    else:
        assert it.fill(is_tiered=not fills).stored() == it.values
    assert it.keeps(data)
    if fills:
        assert it.remote(*it.advice("displace"), "--force").code == 0
        it.follow_advice("accept", "--force")
        assert it.fill().stored() == it.values
        assert any("/displaced-" in key for key in it.data())


def test_a_rolling_upgrade_and_a_step_back_keep_the_store_whole(zookeeper, tmp_path):
    store, source = tmp_path / "store", source_of(ROLLING_RELEASES[0], tmp_path / "release")
    it = Site(
        Cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/tiered-upgrade", folder_settings(store) | SETTINGS), store
    )
    old, new = it.cluster.brokers
    current = {each: (each.tree, dict(each.environment)) for each in (old, new)}

    def hand_over(leaving, staying, is_upgraded):
        """The one that stays leads meanwhile."""
        leaving.stop()
        it.fill(staying)
        if is_upgraded:
            leaving.tree, leaving.environment = current[leaving]
        leaving.start()
        it.cluster.wait_ready()
        wait_in_sync(it.cluster, TOPIC)
        assert it.fill(staying).stored() == it.values

    for broker in (old, new):
        run_from(broker, source)
    try:
        it.cluster.start()
        it.create().fill()
        hand_over(new, old, is_upgraded=True)
        hand_over(old, new, is_upgraded=False)  # the release follows a current leader
        hand_over(new, old, is_upgraded=False)  # and leads after it
        hand_over(old, new, is_upgraded=True)
        assert it.remote("verify").code == 0
        it.manifest.unlink()
        assert it.remote("rebuild", TOPIC).code == 0
        assert it.fill(new).stored() == it.values
    finally:
        it.cluster.kill()
