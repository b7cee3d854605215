"""An empty or shortened log does not replace a partition's only copy."""

import os
import re
import shlex
import shutil

import pytest

from odradek.log.journal.layout import JOURNAL_FILE
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from tests.support import wire
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.replication import seen_partitions
from tests.support.zookeeper import zookeeper_client

SETTINGS = {
    "zookeeper.session.timeout.ms": "3000",
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
SEGMENT = f"{0:020d}.log"
TOPIC_ZNODE = "/brokers/topics/orders"
SYNCS = "odradek.default.sync.enable"
UNCLEAN = "unclean.leader.election.enable"


class Site(Cluster):
    """The last broker has the only copies, and the first is the controller."""

    def begin(self, *topics):
        self.owner = self.brokers[-1]
        for broker in self.brokers:
            self.bring_back(broker)
        for topic in topics:
            self.create_topic(topic, [[self.owner.broker_id]])
            assert self.write(topic) == 0

    def bring_back(self, broker):
        broker.start()
        self.wait_ready()

    def restart_without(self, directory):
        """As with a disk that is not mounted."""
        assert self.owner.stop() == 0
        directory.rename(self.owner.directory / "unmounted")
        self.bring_back(self.owner)

    def restart_with(self, directory):
        assert self.owner.stop() == 0
        shutil.rmtree(directory, ignore_errors=True)
        (self.owner.directory / "unmounted").rename(directory)
        self.bring_back(self.owner)

    def write(self, topic):
        """Returns the record's offset, once the partition takes it."""

        def written():
            responses = (wire.produce(each, topic, wire.batch([b"record"])) for each in self.brokers)
            return [each.base_offset for each in responses if not each.error_code]

        return eventually(written, self.owner.log_tail)[0]

    def run(self, command):
        return run(*shlex.split(command), "--bootstrap-server", self.brokers[0].address)

    def health(self):
        done = self.run("cluster health")
        return done.code, " ".join(done.out.split())

    def wait_missing(self, topic, *, has_leader=False):
        """Returns the command that the health check names."""
        pattern = r"lacks the only copy of [^`]*`odradek ([^`]+)`"
        command = eventually(lambda: re.search(pattern, self.health()[1]), lambda: self.health()[1])[1]
        if not has_leader:
            eventually(lambda: seen_partitions(self.brokers[0], topic)[0][0] == -1, f"{topic} without a leader")
        assert self.health()[0] == 2
        assert wire.produce(self.owner, topic, wire.batch([b"refused"])).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert not [each for each in self.owner.log_dirs if (each / f"{topic}-0").exists()]
        return command

    def delete(self, topic):
        self.delete_topic(topic)
        with zookeeper_client(self.zookeeper) as zk:
            assert zk.exists(f"/brokers/topics/{topic}") is None


@pytest.fixture
def make_site(tmp_path, chroot):
    made = []

    def make(*kinds):
        made.append(Site(kinds or ["odradek"], tmp_path, chroot, SETTINGS))
        return made[0]

    yield make
    for each in made:
        each.kill()


def create_internal_topics(site):
    for kind in (0, 1):
        request = FindCoordinatorRequest(key="id", key_type=kind)
        eventually(lambda request=request: not wire.call(site.owner, request, 3).error_code)


def test_a_partition_is_offline_until_its_disk_is_back(make_site):
    site = make_site()
    site.begin("orders")
    site.restart_without(site.owner.data)
    site.wait_missing("orders")
    assert site.run("elect-leaders --all").code == 1
    assert site.write(site.create_topic()) == 0
    assert site.owner.stop() == 0
    site.bring_back(site.owner)  # the empty directory is that of the last run by now
    site.wait_missing("orders")
    site.restart_with(site.owner.data)
    assert site.write("orders") == 1


def test_an_emptied_directory_and_a_shortened_log_wait_until_they_are_given_up(make_site):
    site = make_site()
    site.brokers[0].settings[SYNCS] = "true"
    site.begin("orders", "shortened", "unwanted")
    assert site.owner.stop() == 0
    for path in (site.owner.data / "orders-0").iterdir():
        path.unlink()
    for topic in ("shortened", "unwanted"):
        (site.owner.data / f"{topic}-0" / SEGMENT).write_bytes(b"")
    site.bring_back(site.owner)
    command = site.wait_missing("orders")
    assert "the last records of 2 partitions: shortened-0, unwanted-0. They stay offline. Stop it" in site.health()[1]
    site.delete("unwanted")
    assert not (site.owner.data / "unwanted-0").exists()
    done = site.run("log give-up shortened:0")
    assert (done.code, "may be reused" in done.err, site.write("shortened")) == (0, False, 1)
    assert site.wait_missing("orders") == command
    assert (site.run(command).code, site.write("orders")) == (0, 1)


def test_a_copy_without_the_hidden_files_waits_for_its_journal(make_site):
    site = make_site()
    site.brokers[0].settings[SYNCS] = "true"
    site.begin("orders", "payments")
    owner, old = site.owner, site.owner.directory / "old"
    synced = (owner.data / "orders-0" / SEGMENT).stat().st_size
    assert [site.write(topic) for topic in ("orders", "orders", "payments")] == [1, 2, 1]
    owner.kill()
    os.truncate(owner.data / "orders-0" / SEGMENT, synced)  # as a loss of power does
    owner.data.rename(old)

    def start_on_a_copy():
        shutil.copytree(old, owner.data, ignore=shutil.ignore_patterns(".*"))
        site.bring_back(owner)
        eventually(lambda: "lacks the journal" in site.health()[1], lambda: site.health()[1])
        code, text = site.health()
        assert (code, "orders-0, payments-0" in text, "put .odradek_journal back" in text) == (2, True, True)

    start_on_a_copy()
    assert owner.stop() == 0
    shutil.copy(old / JOURNAL_FILE, owner.data)
    site.bring_back(owner)
    assert (site.write("orders"), site.write("payments")) == (3, 2)
    assert owner.stop() == 0
    shutil.rmtree(owner.data)
    start_on_a_copy()
    done = site.run("log give-up --missing")
    assert (done.code, "Offsets of orders-0, payments-0 may be reused" in " ".join(done.err.split())) == (0, True)
    assert (site.write("payments"), (owner.data / JOURNAL_FILE).exists()) == (2, True)


def test_one_command_gives_all_up_and_their_topics_can_be_deleted(make_site):
    site = make_site()
    site.begin("orders", "unwanted")
    create_internal_topics(site)
    site.restart_without(site.owner.data)
    command = site.wait_missing("orders")
    assert f"`odradek {command}`" in site.owner.log_file.read_text()
    site.delete("unwanted")
    done = site.run(command)
    assert done.code == 0, done.err
    assert all(name in done.out for name in ("orders-0", "__consumer_offsets-5", "__transaction_state-5"))
    assert site.write("orders") == 0
    assert "CRITICAL" not in site.health()[1].replace("CRITICAL: disk", "")
    assert "Nothing was given up" in site.run(command).err


def test_unclean_elections_start_a_partition_empty(make_site):
    site = make_site("odradek", "odradek")
    site.begin("before", "after", "elected", "kept")
    create_internal_topics(site)
    assert site.run(f"configs set --topic before {UNCLEAN}=true").code == 0
    site.restart_without(site.owner.data)
    assert site.write("before") == 0
    site.wait_missing("after")
    assert site.run(f"configs set --topic after {UNCLEAN}=true").code == 0
    assert site.write("after") == 0
    assert site.run("elect-leaders --type unclean --topic elected").code == 0
    assert site.write("elected") == 0
    site.wait_missing("kept")
    assert site.owner.stop() == 0
    site.owner.settings[UNCLEAN] = "true"
    site.bring_back(site.owner)
    assert site.write("kept") == 0
    eventually(lambda: "without a leader" not in site.health()[1], lambda: site.health()[1])


@pytest.mark.parametrize("how", ["unmounted", "unlisted"])
def test_one_of_two_directories_is_missing(make_site, how):
    site = make_site()
    (owner,) = site.brokers
    first, second = owner.directory / "a", owner.directory / "b"
    both = owner.settings["log.dirs"] = f"{first},{second}"
    site.begin("orders", "payments")
    lost, kept = ("orders", "payments") if owner.replica("orders", 0).parent == second else ("payments", "orders")
    owner.settings["log.dirs"] = both if how == "unmounted" else str(first)
    site.restart_without(second)
    site.wait_missing(lost)
    assert site.write(kept) == 1
    owner.settings["log.dirs"] = both
    site.restart_with(second)
    assert (site.write(lost), site.write(kept)) == (1, 2)


def test_a_crash_before_the_first_log_leaves_no_partition_offline(make_site):
    site = make_site("odradek", "odradek")
    site.begin("removed")
    eventually(lambda: "removed" in (site.owner.data / "replication-offset-checkpoint").read_text())
    site.owner.pause()
    assert site.run("topics create new --replica-assignment 1").code == 0
    site.owner.kill()
    shutil.rmtree(site.owner.replica("removed", 0))
    assert not (site.owner.data / "new-0").exists()
    site.bring_back(site.owner)
    assert site.write("new") == 0
    site.wait_missing("removed")


def test_a_reassignment_does_not_replace_the_only_copy(make_site, tmp_path):
    site = make_site("odradek", "odradek")
    site.begin("orders")
    site.restart_without(site.owner.data)
    site.wait_missing("orders")
    plan = tmp_path / "plan.json"
    plan.write_text('{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,0]}]}')
    assert site.run(f"reassign execute {plan}").code == 0
    eventually((site.brokers[0].data / "orders-0").exists)
    site.wait_missing("orders")
    assert site.run("elect-leaders --all").code == 1
    site.wait_missing("orders")
    site.restart_with(site.owner.data)
    assert site.write("orders") == 1


@pytest.mark.without_kafka4
def test_under_apache_kafkas_controller(make_site):
    site = make_site("kafka", "odradek")
    site.begin("orders", "unwanted")
    site.restart_without(site.owner.data)
    command = site.wait_missing("orders", has_leader=True)
    site.delete("unwanted")
    assert site.run(command).code == 0
    assert site.write("orders") == 0


def test_three_brokers_start_on_unmounted_disks(make_site):
    site = make_site("odradek", "odradek", "odradek")
    site.begin()
    site.create_topic("orders", [[2, 1, 0]])
    assert site.write("orders") == 0

    def restart_all(change):
        for broker in site.brokers:
            assert broker.stop() == 0
        for broker in site.brokers:
            change(broker)
        site.start()

    def mount(broker):
        shutil.rmtree(broker.data)
        (broker.directory / "unmounted").rename(broker.data)

    restart_all(lambda broker: broker.data.rename(broker.directory / "unmounted"))
    site.wait_missing("orders")
    restart_all(mount)
    assert site.write("orders") == 1
    restart_all(lambda broker: shutil.rmtree(broker.data))
    done = site.run(site.wait_missing("orders"))
    assert (done.code, site.write("orders")) == (0, 0), done.err


def test_health_names_the_broker_that_a_restored_assignment_lacks(make_site):
    site = make_site("odradek", "odradek", "odradek")
    site.begin()
    holder = site.brokers[0]
    site.create_topic("orders", [[2, 1]])
    with zookeeper_client(site.zookeeper) as zk:
        backup = {path: zk.get(path)[0] for path in (TOPIC_ZNODE, f"{TOPIC_ZNODE}/partitions/0/state")}
        site.reassign("orders", 0, [0])
        assert site.write("orders") == 0
        eventually(lambda: not any((each.data / "orders-0").exists() for each in site.brokers[1:]))
        site.stop()
        for path, data in backup.items():
            zk.set(path, data)
    assert run("cluster", "mark-restored", "--zookeeper", site.zookeeper).code == 0
    site.start()
    site.wait_missing("orders")
    assert f"orders-0 in {holder.data} on broker 0" in site.health()[1]
    site.stop()
    for broker in site.brokers[1:]:
        shutil.copytree(holder.data / "orders-0", broker.data / "orders-0")
    site.start()
    assert site.write("orders") == 1
