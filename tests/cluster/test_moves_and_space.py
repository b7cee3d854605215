"""Planned moves on small real file systems."""

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from tests.cluster.test_processes import healthy, metadata, odradek
from tests.support.commands import run
from tests.support.disks import fill, small_file_system
from tests.support.machines import Machine
from tests.support.polling import TIMEOUT_S, eventually

MB = 1 << 20
QUICK_DELETIONS = {"log.segment.delete.delay.ms": 8000, "log.initial.task.delay.ms": 0}
SMALL_RESERVE = {"odradek.disk.reserve.bytes": MB // 4}


@pytest.fixture
def start(chroot, tmp_path):
    """Starts a machine for each word, with a log directory on the 40 MB disk that each of its letters names."""
    with ExitStack() as stack:

        def start(*words, processes=None, settings=QUICK_DELETIONS):
            for letter in set("".join(words)):
                stack.enter_context(small_file_system(tmp_path / letter, "40m"))
            machines = [Machine(number, tmp_path / str(number), chroot, len(words)) for number in range(len(words))]
            for number, (machine, word) in enumerate(zip(machines, words, strict=True)):
                machine.settings |= {"log.dirs": ",".join(f"{tmp_path}/{each}/{number}" for each in word), **settings}
                stack.callback(machine.kill)
                machine.launch(processes)
            for machine in machines:
                machine.wait_ready()
            healthy(machines[0].address, len(words) * (processes or 1))
            return machines[0].address

        yield start


def write(servers, replicas, megabytes, topic="orders"):
    """Creates a partition of each size on these replicas."""
    odradek(servers, f"topics create {topic} --replica-assignment {','.join([replicas] * len(megabytes))}")
    producer, errors = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "batch.size": 1}), []
    for partition, size in enumerate(megabytes):
        for _ in range(round(size * 20)):
            producer.produce(
                topic, os.urandom(MB // 20), partition=partition, on_delivery=lambda e, _: errors.append(e)
            )
    assert (producer.flush(TIMEOUT_S), set(errors)) == (0, {None})


def placed(servers):
    return [each.replicas for _, each in sorted(metadata(servers).topics["orders"].partitions.items())]


def test_three_machines_that_are_60_percent_full_rebalance_over_four_processes(start):
    servers = start("a", "b", "c", processes=4, settings=QUICK_DELETIONS | {"zookeeper.session.timeout.ms": 30_000})
    write(servers, "0:1:2", [2] * 12)
    odradek(servers, "brokers rebalance --throttle 50000000")
    healthy(servers, 12)
    rows = odradek(servers, "brokers list --json").json
    assert [each["replicas"] for each in rows] == [3] * 12
    assert all(each["bytes"] > 6 * MB for each in rows)


def test_what_cannot_fit_a_shared_disk_is_skipped_and_named(start, tmp_path):
    servers, plan = start("a", "b", "b", settings=QUICK_DELETIONS | SMALL_RESERVE), tmp_path / "plan"
    write(servers, "0", [10, 10])
    fill(tmp_path / "b", leave=22 * MB)

    plan.write_text(odradek(servers, "brokers decommission 0 --dry-run").out)
    done = run("brokers", "decommission", "0", "--fill-empty", "--throttle", "50000000", "-b", servers)
    assert (done.code, "has no room for orders-1" in done.err, "safe to stop" in done.out) == (1, True, False), done
    assert placed(servers) == [[1], [0]]
    assert "throttled" not in odradek(servers, "configs describe --entity-type brokers").out

    generate = f"reassign generate --all --broker-list 1,2 --output {tmp_path / 'generated'}"
    done = run(*generate.split(), "-b", servers)
    assert (done.code, "has no room for orders-1" in done.err) == (1, True), done
    assert json.loads((tmp_path / "generated").read_text())["partitions"] == []
    done = run("spark", "reassignment-plan", "--brokers", "1,2", "-b", servers)
    assert (done.code, "has no room for orders-1" in done.err, done.json["partitions"]) == (1, True, []), done
    assert "changes 1 partition" in odradek(servers, f"{generate} --ignore-space").err
    assert "has no room for orders-1" in odradek(servers, f"reassign execute {plan} --wait").err

    fill(tmp_path / "a", leave=3 * MB)
    write(servers, "2", [0.1], "small")
    odradek(servers, "topics delete orders")
    assert "safe to stop" in odradek(servers, "brokers decommission 1 2 --ignore-space").out


def test_replicas_leave_a_full_disk_for_the_broker_and_the_directory_with_room(start, tmp_path):
    servers = start("a", "b", "cd")
    write(servers, "0", [3] * 4)
    for full in "abc":
        fill(tmp_path / full, leave=MB)
    plan = json.loads(odradek(servers, "reassign generate --all --broker-list 1,2").out.splitlines()[-1])
    assert [each["log_dirs"] for each in plan["partitions"]] == [[f"{tmp_path}/d/2"]] * 4
    done = run("brokers", "rebalance", "-b", servers)
    assert (done.code, "of broker 1 " in done.err) == (1, True), done
    eventually(lambda: sorted(placed(servers)) == [[0], [0], [2], [2]])
    odradek(servers, "brokers decommission 0 --fill-empty")
    assert len(list(tmp_path.glob("d/2/orders-*"))) == 4
    healthy(servers, 3)


def test_the_wait_for_deletions_has_a_bound(start, monkeypatch):
    monkeypatch.setattr("odradek.cli.replicas.mover.DELETIONS_MS", 7000)
    servers = start("a", processes=2, settings={"log.segment.delete.delay.ms": 3_600_000} | SMALL_RESERVE)
    write(servers, "0", [7] * 4)
    done = run("brokers", "rebalance", "-b", servers)
    assert (done.code, "Space is short" in done.err, "1 partition and skipped 1" in done.err) == (1, True, True), done
    healthy(servers, 2)


@pytest.mark.parametrize("is_resumed", [False, True])
def test_a_move_is_cancelled_when_other_writes_take_its_space(start, tmp_path, is_resumed):
    servers = start("a", "b", settings={"replica.fetch.max.bytes": 100_000})
    write(servers, "0", [20])
    if is_resumed:
        (tmp_path / "plan").write_text(odradek(servers, "brokers decommission 0 --dry-run").out)
        odradek(servers, f"reassign execute {tmp_path / 'plan'} --throttle 100000")
    with ThreadPoolExecutor() as pool:
        moving = pool.submit(run, "brokers", "decommission", "0", "--throttle", "100000", "-b", servers)
        eventually((tmp_path / "b/1/orders-0").exists)
        (tmp_path / "b/other").write_bytes(bytes(shutil.disk_usage(tmp_path / "b").free - 3 * MB))
        done = moving.result()
    assert (done.code, "cancelled the move of orders-0" in done.err) == (1, True), done
    healthy(servers, 2)
    assert placed(servers) == [[0]]
