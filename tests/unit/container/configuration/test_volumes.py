"""Which directory holds the logs, and what is refused."""

import os
from functools import partial

import pytest

from odradek.container.configuration import volumes
from odradek.container.plan import RefusedError


def with_logs(container, name, broker_id=1):
    directory = container.path(name)
    (directory / "orders-0").mkdir(parents=True)
    (directory / "meta.properties").write_text(f"version=0\nbroker.id={broker_id}\n")
    return directory


@pytest.mark.parametrize(
    ("mount", "directory"),
    [
        ("/var/lib/odradek", "/var/lib/odradek/data"),
        ("/tmp", "/var/lib/odradek/data"),
        ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ("/var/lib/kafka", "/var/lib/kafka/data"),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka", "/bitnami/kafka/data"),
        ("/bitnami/kafka/config", "/var/lib/odradek/data"),
        ("/kafka", "/kafka/kafka-logs-host"),
        ("/tmp/kafka-logs", "/tmp/kafka-logs"),
        ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
    ],
)
def test_an_empty_volume_is_used(container, mount, directory):
    container.mount(mount)
    assert container.plan(HOSTNAME="host").settings["log.dirs"] == str(container.path(directory))


def test_a_volume_at_log_dir_is_used(container):
    container.mount("/data")
    assert container.plan(KAFKA_LOG_DIR="/data/logs").settings["log.dirs"] == "/data/logs"


def test_data_wins_over_an_empty_volume_which_is_announced(container):
    empty, directory = container.mount("/var/lib/kafka/data"), with_logs(container, "/var/lib/odradek/data")
    plan = container.plan()
    assert plan.settings["log.dirs"] == str(directory)
    assert f"{empty} is not used: the log directory is {directory}" in plan.notes


def test_data_in_two_places_needs_a_choice(container):
    first, second = (with_logs(container, name) for name in ("/var/lib/kafka/data", "/bitnami/kafka/data"))
    with pytest.raises(RefusedError, match="hold data; set KAFKA_LOG_DIRS"):
        container.plan()
    assert f"{second} is not used: the log directory is {first}" in container.plan(KAFKA_LOG_DIRS=str(first)).notes


def test_the_nested_directory_of_an_old_volume_is_used(container):
    container.mount("/var/lib/odradek/data")
    nested = with_logs(container, "/var/lib/odradek/data/data")
    assert container.plan().settings["log.dirs"] == str(nested)
    assert container.plan(KAFKA_LOG_DIRS=f"{nested.parent}/").settings["log.dirs"] == str(nested)


def test_the_logs_of_a_recreated_wurstmeister_container_are_found(container):
    container.mount("/kafka")
    plan = partial(container.plan, KAFKA_ZOOKEEPER_CONNECT="zookeeper")
    first = with_logs(container, "/kafka/kafka-logs-a", 1)
    assert plan(HOSTNAME="new").settings["log.dirs"] == str(first)
    second = with_logs(container, "/kafka/kafka-logs-b", 2)
    assert plan(HOSTNAME="a").settings["log.dirs"] == str(first)
    assert plan(HOSTNAME="new", KAFKA_BROKER_ID="2").settings["log.dirs"] == str(second)
    assert plan(HOSTNAME="new", KAFKA_BROKER_ID="3").settings["log.dirs"].endswith("kafka-logs-new")
    with pytest.raises(RefusedError, match="2 earlier containers"):
        plan(HOSTNAME="new")


def test_logs_of_an_external_cluster_do_not_get_an_embedded_zookeeper(container):
    directory, empty = with_logs(container, "/logs"), container.path("/empty")
    with pytest.raises(RefusedError, match="external ZooKeeper"):
        volumes.zookeeper_directory([empty, directory])
    (directory / "embedded-zookeeper").mkdir()
    assert volumes.zookeeper_directory([empty, directory]) == directory / "embedded-zookeeper"


def test_a_partition_of_another_user_is_reported(container, monkeypatch):
    """The tests may run as root, so the permission is simulated; tests/docker has a real one."""
    directory, owner = with_logs(container, "/logs"), os.geteuid()
    monkeypatch.setattr(os, "access", lambda path, _: path.name != "orders-0")
    monkeypatch.setattr(os, "geteuid", lambda: owner + 1)
    with pytest.raises(RefusedError, match=f'orders-0 belongs to user {owner}. Add `user: "{owner}"`'):
        volumes.check_writable([directory])
    assert len(volumes.check_writable([directory, container.path("/new/logs")])) == 1


@pytest.mark.parametrize("variable", ["KAFKA_LOG_DIRS", "KAFKA_LOG_DIR"])
@pytest.mark.parametrize("path", ["~/data", '"/data"', "/data # the large disk"])
def test_a_path_that_is_spelled_for_a_shell_is_refused(container, variable, path):
    with pytest.raises(RefusedError, match=r"^log\.dirs?: the path"):
        container.plan(**{variable: path})
