"""What `odradek server --processes` decides before it starts a broker: the count, the ports and the ids."""

import os
import shutil
from contextlib import closing

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.znodes.machines import MACHINES, read_machines
from odradek.controller.zk.znodes.paths import CLUSTER_ID
from odradek.controller.zk.znodes.payloads import encode_cluster_id
from odradek.log.errors import InconsistentMetadataError
from odradek.log.files.meta_properties import MetaProperties, write_meta_properties
from odradek.log.tools.verify import Verifier, log_bytes
from odradek.processes import settings
from odradek.processes.count import parse_count, supervised_config
from odradek.processes.roster import enrol
from odradek.spark_jobs.connector.reading.segment_files import partition_directories

BASE = {"broker.id": "0", "zookeeper.connect": "127.0.0.1:1", "listeners": "PLAINTEXT://127.0.0.1:9092"}


@pytest.fixture
def zk(chroot):
    session = KazooSession(chroot)
    session.start()
    with closing(ZkClient(session)) as client:
        client.create_startup_paths()
        client.create_recursive(CLUSTER_ID, encode_cluster_id("cluster"))
        yield client


@pytest.fixture
def config(tmp_path):
    return KafkaConfig({**BASE, "log.dirs": f"{tmp_path}/a,{tmp_path}/b"})


@pytest.fixture
def second(tmp_path):
    """A log directory of the second process, which has run as broker 1001."""
    (directory := tmp_path / "b" / "odradek-processes" / "1").mkdir(parents=True)
    write_meta_properties(directory, MetaProperties("cluster", 1001))
    return directory


@pytest.mark.parametrize("text", ["0", "-1", "1.5", "", "all", "257"])
def test_a_wrong_count_is_refused(text):
    with pytest.raises(ValueError, match="neither auto nor a number"):
        parse_count(text)


def test_a_process_has_its_own_ports_and_directories():
    changes = {
        "broker.id": ("7", "-1"),
        "broker.rack": ("zone", "zone"),
        "listeners": ("PLAINTEXT://:9092,SSL://[::1]:0", "PLAINTEXT://:9292,SSL://[::1]:0"),
        "advertised.listeners": ("PLAINTEXT://outside:30000", "PLAINTEXT://outside:30200"),
        "odradek.http.port": ("8080", "8280"),
        "log.dirs": ("/a, /b/", "/a/odradek-processes/2,/b/odradek-processes/2"),
        "odradek.log.dir": ("/logs", "/logs/process-2"),
    }
    config = KafkaConfig(BASE | {key: first for key, (first, _) in changes.items()})
    first, third = (settings.properties_of(config, number) for number in (0, 2))
    assert {key: (first[key], third[key]) for key in changes} == changes


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"odradek.http.port": "9192"}, "both listen on port 9192"),
        ({"listeners": "PLAINTEXT://:65500"}, "port 65600"),
        ({"listeners": "PLAINTEXT://:1,SSL://:2", "advertised.listeners": "PLAINTEXT://h:1,SSL://h:101"}, "advertise"),
        ({"broker.id.generation.enable": "false"}, "generated ids"),
    ],
)
def test_a_clash_is_refused(given, text):
    with pytest.raises(ConfigError, match=text):
        settings.check(KafkaConfig(BASE | given), range(2))


def test_ids_survive_an_interrupted_start_and_the_loss_of_all_disks(config, zk, tmp_path):
    assert enrol(config, zk, 3) == enrol(config, zk, 3) == {0: 0, 1: 1001, 2: 1002}
    zk.create_topic("t", None, {0: [1002]})
    shutil.rmtree(tmp_path)
    assert enrol(config, zk, 2) == {0: 0, 1: 1001, 2: 1002}
    assert enrol(config, zk, 1) == {0: 0, 2: 1002}


def test_ids_survive_an_older_zookeeper_and_a_failed_disk(config, zk, second, tmp_path):
    (tmp_path / "a").write_text("")
    zk.create_topic("t", None, {0: [1002]})
    assert enrol(config, zk, 3) == read_machines(zk)[0] == {0: 0, 1: 1001, 2: 1003}


def test_a_generated_first_id_is_found_through_the_other_processes(config, zk, second):
    without_id = KafkaConfig(config.originals | {"broker.id": "-1", "node.id": "-1"})
    assert enrol(without_id, zk, 2) == enrol(without_id, zk, 2) == {0: 1002, 1: 1001}
    with pytest.raises(InconsistentMetadataError, match="another machine"):
        enrol(config, zk, 2)


@pytest.mark.parametrize("cluster_id", ["other", None])
def test_another_or_an_empty_zookeeper_changes_nothing(config, zk, second, cluster_id):
    zk.delete_recursive(CLUSTER_ID)
    if cluster_id:
        zk.create_recursive(CLUSTER_ID, encode_cluster_id(cluster_id))
    with pytest.raises(InconsistentMetadataError, match="belongs to cluster"):
        enrol(config, zk, 3)
    assert list(second.parent.iterdir()) == [second]
    assert not zk.exists(MACHINES)


@pytest.mark.parametrize(
    ("name", "runs"), [("t-0", True), ("t-0.1-future", True), ("t-0.1-stray", False), ("t-0.1-delete", False)]
)
def test_a_process_without_logs_is_left_out_and_keeps_its_files(config, zk, second, name, runs, caplog):
    (second / name).mkdir()
    (second / "saved.log").write_text("records")
    assert (1 in enrol(config, zk, 1)) == runs
    assert {each.name for each in second.iterdir()} - {".left-out"} == {name, "saved.log", "meta.properties"}
    assert str(second) in caplog.text


def test_the_search_for_further_processes_leaves_a_piped_secret_to_the_broker(second, tmp_path):
    reader, writer = os.pipe()
    os.write(writer, b"key=secret")
    os.close(writer)
    (paths := tmp_path / "paths").write_text(f"plain={tmp_path}/a\nshared={tmp_path}/b")
    properties = BASE | {
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
    }
    plain = properties | {"log.dir": f"${{file:{paths}:plain}}", "ssl.key.password": f"${{file:/dev/fd/{reader}:key}}"}
    with open(reader, "rb"):
        assert supervised_config(plain, 1) is None
        assert KafkaConfig(plain).originals["ssl.key.password"] == "secret"
    assert supervised_config(properties | {"log.dirs": f"${{file:{paths}:shared}}"}, 1) is not None


def test_tools_that_read_a_log_directory_include_the_further_processes(second, tmp_path):
    (second / "t-0").mkdir()
    (segment := second / "t-0" / f"{0:020}.log").write_bytes(b"x" * 100)
    assert log_bytes(tmp_path / "b") == 100
    assert str(segment) in [each.path for each in Verifier().verify(tmp_path / "b")]
    assert partition_directories([str(tmp_path / "b")]) == {("t", 0): [segment.parent]}
