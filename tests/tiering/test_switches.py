"""What turns tiered storage on and off: the brokers' settings, the feature, `odradek dev` and `Cluster`."""

import re
import shlex

import pytest

import odradek
from tests.cluster.test_upgrade import check_contents
from tests.site.test_site import commands_in
from tests.support import release_data
from tests.support.cluster import ROOT, Cluster
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.releases import RELEASES, data_of
from tests.support.tiering import QUICK, TIERED_TOPIC, folder_settings, local_start, objects_in, wait_tiered, write

SWITCH = "remote.log.storage.system.enable"
PAGE = ROOT / "docs" / "operations" / "tiered-storage.md"
CREATE = ("topics", "create", "history", "--config", "remote.storage.enable=true")


def restart(cluster, broker, settings):
    broker.stop()
    broker.settings |= settings
    broker.start()
    cluster.wait_ready()


def test_the_set_up_of_the_manual(make_cluster, tmp_path):
    cluster = make_cluster(["odradek"] * 2)
    first, second = cluster.brokers
    store = folder_settings(tmp_path / "store")

    def refusal(*arguments):
        done = run(*arguments, "-b", cluster.bootstrap)
        assert done.code == 1, done
        return done.err

    assert "Tiered Storage functionality is disabled in the broker" in refusal(*CREATE)
    restart(cluster, first, store)
    assert "do not support it: 1. Restart them with" in refusal("features", "enable", "tiered-storage", "--force")
    restart(cluster, second, store)
    assert "odradek features enable tiered-storage" in refusal(*CREATE)
    for line in commands_in(PAGE):
        # The topic `trial` belongs to the recipe for `odradek dev`.
        if line.split()[1] in ("features", "topics", "configs") and "trial" not in line.split():
            done = run(*shlex.split(line)[1:], "-b", cluster.bootstrap)
            assert done.code == 0, (line, done.err)
    assert run("features", "list", "--output", "json", "-b", cluster.bootstrap).json[1]["enabled"]
    assert "compacted topics" in refusal(*CREATE, "--config", "cleanup.policy=compact")
    assert "cannot be tiered" in refusal("topics", "create", "__share_group_state", *CREATE[3:])


def test_a_broker_without_a_store_deletes_nothing_and_does_not_start_again(make_cluster, tmp_path):
    cluster = make_cluster(["odradek"] * 2, settings=folder_settings(tmp_path / "store"))
    controller, bare = cluster.brokers
    restart(cluster, bare, {SWITCH: "false"})
    cluster.create_topic("history", [[0, 1]], min_isr=2, configs=TIERED_TOPIC)
    write(controller, "history", 60)
    wait_tiered([controller], "history", 45)
    assert local_start(bare, "history") == 0
    assert "topic history is tiered, but this broker has no remote store" in bare.log_tail(300)
    bare.stop()
    bare.fail_to_start()
    assert "before disabling tiered storage cluster-wide: history" in bare.log_tail(5)


def test_a_broker_starts_while_its_store_is_down_and_uploads_when_it_is_back(make_cluster, tmp_path):
    store = tmp_path / "store"
    cluster = make_cluster(["odradek"], settings=QUICK | {"odradek.remote.store": store.as_uri()})
    (broker,) = cluster.brokers
    assert "starting without the remote store" in broker.log_tail(300)
    topic = cluster.create_topic(configs=TIERED_TOPIC)
    written = write(broker, topic, 40)
    assert local_start(broker, topic) == 0
    store.mkdir()
    wait_tiered([broker], topic, 30)
    assert [value for _, _, value in release_data.read(cluster.bootstrap, topic)] == written


def test_a_refused_store_is_explained_without_its_secrets(zookeeper, tmp_path):
    settings = QUICK | {
        "odradek.remote.store": "s3://user:hunter2@bucket",
        "odradek.remote.store.endpoint": "http://127.0.0.1:1",
        "odradek.remote.store.region": "us-east-1",
        "odradek.remote.store.access.key.id": "hunter2",
        "odradek.remote.store.secret.access.key": "hunter2",
    }
    (broker,) = Cluster(["odradek"], tmp_path, f"{zookeeper}/tiered-refused", settings).brokers
    broker.fail_to_start()
    told = broker.log_file.read_text()
    assert "odradek.remote.store must not have a user, a password" in told
    assert "hunter2" not in told
    assert "Traceback" not in told


def test_a_cluster_without_tiering_loads_none_of_its_code(zookeeper, tmp_path):
    cluster = Cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/untiered")
    for broker in cluster.brokers:
        broker.environment["PYTHONPROFILEIMPORTTIME"] = "1"
    try:
        cluster.start()
        cluster.create_topic("plain", [[0, 1]], min_isr=2)
        written = write(cluster.brokers[0], "plain", 3)
        assert [value for _, _, value in release_data.read(cluster.bootstrap, "plain")] == written
        assert run("topics", "describe", "plain", "-b", cluster.bootstrap).code == 0
    finally:
        cluster.kill()
    for broker in cluster.brokers:
        imported = re.findall(r"^import time:.*\| +(\S+)$", broker.log_file.read_text(), re.MULTILINE)
        assert "odradek.log.partition.partition_log" in imported
        ours = r"obstore|odradek\.(log\._remote|broker\._tiering|broker\.assembly\._(tiering|remote_\w+))\b"
        assert [name for name in imported if re.match(ours, name)] == []


def test_the_data_of_a_release_is_tiered_and_a_later_start_needs_no_option(tmp_path):
    directory = data_of(RELEASES[0], tmp_path)
    settings = release_data.SETTINGS | {"log.initial.task.delay.ms": "100"}
    with odradek.Cluster(release_data.BROKERS, settings, data_dir=directory, tiered_storage=True) as cluster:
        configs = ("remote.storage.enable=true", "local.retention.ms=1")
        for topic in ("orders", "payments"):
            done = run("configs", "set", "--topic", topic, *configs, "-b", cluster.bootstrap_servers)
            assert done.code == 0, done.err
        eventually(lambda: not list(directory.glob(f"broker-*/data/orders-*/{0:020d}.log")))
    assert any(key.startswith("data/") for key in objects_in(directory / "remote-store"))
    with odradek.Cluster(release_data.BROKERS, settings, data_dir=directory) as cluster:
        check_contents(cluster.bootstrap_servers)


def test_the_option_conflicts_with_the_switch_turned_off():
    with pytest.raises(odradek.ClusterError, match=f"cannot be combined with {SWITCH}=false"):
        odradek.Cluster(config={SWITCH: False}, tiered_storage=True).start()
