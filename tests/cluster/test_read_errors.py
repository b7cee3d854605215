"""Unreadable sectors on real brokers, and a scrub on a Python without `os.RWF_NOWAIT`."""

import os

import pytest

from tests.cluster.test_lost_data import produce
from tests.cluster.test_repairs import COMPACTED, OFFSETS, TOPIC, new_orders  # noqa: F401
from tests.cluster.test_scrub import cluster, fetch, flip  # noqa: F401
from tests.contract.test_admin_commands import odradek
from tests.support.disks import BadSectors
from tests.support.offset_requests import commit_offset, fetch_offset
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.polling import eventually

# ruff: noqa: F811

pytestmark = [pytest.mark.long, linux_only("LD_PRELOAD")]

SCRUB = "log", "scrub", "--wait-ms", "60000"


def restart(cluster, broker):
    assert broker.stop() == 0, broker.log_tail()
    broker.start()
    cluster.wait_ready()


def test_the_only_disk_stays_in_use_and_the_rest_is_served(cluster, tmp_path):
    [broker] = cluster.brokers
    _, spoiled, following, *_ = sorted(broker.replica(TOPIC, 0).glob("*.log"))
    BadSectors(tmp_path / "sectors", broker.environment).add(spoiled, 512)
    for _ in range(2):
        restart(cluster, broker)
        assert "cannot be read from the disk" in odradek(cluster, *SCRUB, code=1).out
        assert [fetch(cluster, offset)[1][0] for offset in (0, int(following.stem))] == [0, int(following.stem)]


@pytest.mark.parametrize("met_by", ["the scrub", "a fetch", "the cleaner", "a start", "a recovery"])
def test_an_unreadable_sector_is_repaired(new_orders, tmp_path, met_by):
    orders = new_orders(settings={"odradek.log.scrub.bytes.per.second": "0"})
    broker = orders.brokers[1]
    sectors = BadSectors(tmp_path / "sectors", broker.environment)
    with orders.stopped():
        pass
    orders.write(20)
    path = orders.files("*.log")[1]
    sectors.add(path, 0 if met_by == "a start" else 1024)
    spoiled = path.stat().st_ino
    if met_by == "the scrub":
        assert orders.command("log", "scrub").code == 0
    elif met_by == "a fetch":
        assert orders.read() == orders.expected
    elif met_by == "the cleaner":
        for key, value in COMPACTED.items():
            assert orders.command("configs", "set", "--topic", TOPIC, f"{key}={value}").code == 0
    else:
        broker.kill() if met_by == "a recovery" else broker.stop()
        path.with_suffix(".index").unlink()
        broker.start()
    eventually(lambda: spoiled not in [os.stat(each).st_ino for each in orders.files("*.log") if each.exists()])
    orders.check()
    assert orders.command(*SCRUB).code == 0


def test_a_coordinator_loads_its_offsets_after_the_repair(new_orders, tmp_path):
    orders = new_orders(settings={"odradek.log.scrub.bytes.per.second": "0", "offsets.topic.segment.bytes": "2000"})
    for offset in range(40):
        commit_offset(orders, f"group {offset}", TOPIC, offset)
    for broker in orders.brokers:
        assert broker.stop() == 0
    for broker in orders.brokers:  # each has another bad segment, so that whoever leads meets one
        path = orders.files("*.log", broker.broker_id, OFFSETS)[broker.broker_id % 2]
        BadSectors(tmp_path / f"sectors-{broker.broker_id}", broker.environment).add(path, 1024)
    orders.start()
    eventually(lambda: [fetch_offset(orders, f"group {offset}", TOPIC) for offset in range(40)] == list(range(40)))
    assert len(orders.running) == 3


def test_errors_that_keep_spreading_fail_the_directory(cluster, tmp_path):
    [broker] = cluster.brokers
    sectors = BadSectors(tmp_path / "sectors", broker.environment)
    restart(cluster, broker)
    produce(broker.address, 80, 400)
    for path in broker.replica(TOPIC, 0).glob("*.log"):
        sectors.add(path, 0, 2000)
    odradek(cluster, "log", "scrub")
    eventually(lambda: not broker.process.is_running, broker.log_tail)
    assert "read errors keep spreading" in broker.log_file.read_text()


def test_the_scrub_finds_damage_without_rwf_nowait(cluster, tmp_path):
    [broker] = cluster.brokers
    (tmp_path / "sitecustomize.py").write_text("import os\nvars(os).pop('RWF_NOWAIT', None)\n")
    broker.environment["PYTHONPATH"] = f"{tmp_path}{os.pathsep}{ROOT}"
    restart(cluster, broker)
    first, _ = flip(cluster, 1, 70)
    assert f" {first} " in odradek(cluster, *SCRUB, code=1).out


def test_checks_that_fail_are_reported(cluster, tmp_path):
    [broker] = cluster.brokers
    (tmp_path / "sitecustomize.py").write_text("import os\nos.posix_fadvise = None\n")
    broker.environment["PYTHONPATH"] = f"{tmp_path}{os.pathsep}{ROOT}"
    restart(cluster, broker)
    assert "the scrub is incomplete: broker 0 could not check" in odradek(cluster, *SCRUB, code=1).err
    health = odradek(cluster, "cluster", "health", "--disk-warning", "100", code=1).out
    assert "WARNING: broker 0 could not check" in health
    assert "no complete scrub on broker 0" in health
