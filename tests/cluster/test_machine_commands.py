"""Commands that address a machine, and what its processes must have in common."""

import json
import os
import re
import signal
import ssl
import subprocess
from collections import Counter
from pathlib import Path

import pytest

from odradek.platform.children.parent import PARENT
from tests.cluster import test_processes
from tests.cluster.test_moves_and_space import placed, write
from tests.cluster.test_processes import Load, create, healthy, leaders, metadata, odradek
from tests.site.test_site import commands_in
from tests.support.certificates import Authority
from tests.support.cluster import HOST
from tests.support.commands import run
from tests.support.machines import STEP
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.prerequisites import require, unavailable
from tests.support.zookeeper import zookeeper_client

make_machines = test_processes.make_machines


def start(machines, processes):
    """They start in turn, so that the generated ids ascend."""
    for machine in machines:
        machine.start(processes)
    healthy(machines[0].address, len(machines) * processes)
    return machines[0].address


@linux_only("GNU grep")
def test_the_manuals_search_finds_the_audit_lines_of_every_process(make_machines, tmp_path):
    [machine] = make_machines(1)
    machine.settings["odradek.log.dir"] = logs = tmp_path / "logs"
    servers = start([machine], 2)
    odradek(servers, f"topics create orders --replica-assignment {','.join(map(str, machine.pids))}")
    for number in "01":
        assert run("produce", "orders", "-p", number, "-b", servers, stdin=b"record\n").code == 0
    odradek(servers, "delete-records orders:0:-1 orders:1:-1")
    [search] = re.findall(r"^grep .*", (ROOT / "docs/monitoring/audit.md").read_text(), re.MULTILINE)

    def deletions():
        found = subprocess.run(["sh", "-c", search], cwd=logs, capture_output=True, text=True, check=False).stdout
        return sorted(re.findall(r"action=delete-records .* partition=(\d)", found))

    eventually(lambda: deletions() == ["0", "1"], deletions)


def health(servers):
    return run("cluster", "health", "-b", servers).out


def test_the_runbook_empties_a_machine_that_runs_or_is_down(make_machines, tmp_path):
    (drain,) = (it for it in commands_in(ROOT / "docs/operations/growing-and-shrinking.md") if "decommission" in it)
    machines = make_machines(3)
    for machine in machines:
        machine.settings["offsets.topic.replication.factor"] = 2
    servers = start(machines, 2)
    odradek(servers, "topics create orders --replica-assignment 0,1,2,1001,1002,1003")
    with Load(servers) as load:
        load.advance()
    odradek(servers, drain.replace(" 3", " 2"))
    assert {2, 1003}.isdisjoint(broker for each in placed(servers) for broker in each)

    done = odradek(servers, "brokers decommission 1")
    assert "shares its machine with broker 1002" in done.err
    assert "safe to stop" not in done.out

    moves = [{"topic": "orders", "partition": each, "replicas": [0, 1002]} for each in range(6)]
    moves[0]["replicas"] = [0, 1001]
    (tmp_path / "plan").write_text(json.dumps({"partitions": moves}))
    assert "of orders-0 will share a machine" in odradek(servers, f"reassign execute {tmp_path / 'plan'} --wait").err
    machines[1].stop()
    eventually(lambda: len(metadata(servers).brokers) == 4)
    assert "cannot reach brokers 1, 1002" in run("configs", "set", "--machine", "1", "a=b", "-b", servers).err
    assert "Broker 1002 is not running and has no replicas" in odradek(servers, drain.replace(" 3", " 1")).out
    healthy(servers, 4)
    load.verify()


def test_the_pages_reload_renews_every_port(make_machines, tmp_path):
    (machine,), authority, store = make_machines(1), Authority(), tmp_path / "broker-1.pem"
    machine.settings |= {
        "broker.id": 1,
        "listeners": f"PLAINTEXT://{machine.address},CLIENTS://{HOST}:{machine.ports[2]}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CLIENTS:SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue().pem_file(store),
    }
    servers = start([machine], 3)
    authority.issue().pem_file(store)
    done = odradek(servers, f"configs set --broker 1 listener.name.clients.ssl.keystore.location={store}")
    assert "does not change brokers 1001, 1002" in done.err
    eventually(lambda: "CLIENTS has other certificates on broker 1 than on brokers 1001, 1002" in health(servers))

    (reload,) = commands_in(ROOT / "docs/security/tls.md")
    for _ in range(2):  # the second time, no value changes
        authority.issue().pem_file(store)
        odradek(servers, reload.replace("/etc/odradek", str(tmp_path)))
        for port in machine.ports[2 : 3 * STEP : STEP]:
            eventually(lambda port=port: ssl.get_server_certificate((HOST, port), timeout=30) in store.read_text())
        healthy(servers, 3)


def test_new_and_returning_processes_have_the_dynamic_listeners(make_machines):
    (machine,) = make_machines(1)
    machine.settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,EXTRA:PLAINTEXT"
    servers, extra = start([machine], 2), f"{HOST}:{machine.ports[2]}"
    both = f"listeners=PLAINTEXT://{servers},EXTRA://{extra}"
    machine.stop()
    start([machine], 1)
    odradek(servers, f"configs set --broker 0 {both}")
    machine.stop()
    start([machine], 3)
    assert sorted(each.port for each in metadata(extra).brokers.values()) == machine.ports[2 : 3 * STEP : STEP]

    odradek(servers, "configs delete --broker 1001 listeners")
    machine.stop()
    machine.start(3)
    eventually(lambda: "listener EXTRA is missing on broker 1001 of machine 0" in health(extra))
    clash = both.replace(extra, f"{HOST}:{machine.ports[STEP]}")
    assert "would both listen on port" in run("configs", "set", "--machine", "0", clash, "-b", servers).err
    odradek(servers, f"configs set --machine 0 {both}")
    healthy(extra, 3)
    create(extra, 1)
    with Load(extra) as load:
        load.advance()
    load.verify()

    assert odradek(servers, "configs describe --machine 1002").out.count("EXTRA://") == 3
    done = run("configs", "delete", "--machine", "0", "listeners", "--zookeeper", machine.settings["zookeeper.connect"])
    assert done.out.count("Changed broker") == 3, done


def test_a_rebalance_spreads_the_topics_beside_a_large_one(make_machines):
    servers = start(make_machines(3), 2)
    write(servers, "0:1:2", [1] * 24, "large")
    write(servers, "0:1:2", [0.05] * 24)
    odradek(servers, f"topics create __consumer_offsets --replica-assignment {','.join(['0:1:2'] * 6)}")
    healthy(servers, 6)
    odradek(servers, "brokers rebalance")

    def led():
        topics = sorted(metadata(servers).topics.items())
        return [list(Counter(each.leader for each in topic.partitions.values()).values()) for _, topic in topics]

    eventually(lambda: led() == [[1] * 6, [4] * 6, [4] * 6], lambda: str(led()))
    assert "Reassigned 0 partitions" in odradek(servers, "brokers rebalance").out


@pytest.mark.parametrize(("broker_id", "processes"), [(0, 2), (-1, 1)])
def test_no_broker_gets_an_id_beyond_32_bits(make_machines, chroot, broker_id, processes):
    (machine,) = make_machines(1)
    machine.settings |= {"broker.id": broker_id, "reserved.broker.max.id": 2**31 - 1}
    machine.launch(processes)
    assert eventually(machine.process.poll) == 2
    assert "lower reserved.broker.max.id" in machine.log

    # Release 0.6.0 stored and registered such ids.
    machine.settings["reserved.broker.max.id"] = 1000
    stored = machine.log_dirs[0] / ("odradek-processes/1" if processes > 1 else "") / "meta.properties"
    stored.parent.mkdir(parents=True, exist_ok=True)
    stored.write_text(f"version=0\nbroker.id={2**31}\n")
    with zookeeper_client(chroot) as zk:
        zk.create("/brokers/machines/0", b'{"processes":{"0":0,"1":%d}}' % 2**31, makepath=True)
        registration = {"version": 1, "jmx_port": -1, "host": HOST, "port": machine.ports[2]}
        zk.create(f"/brokers/ids/{2**31}", json.dumps(registration).encode())
    machine.launch(processes)
    assert eventually(machine.process.poll) == 2
    assert f"move meta.properties out of {stored.parent}" in machine.log
    stored.unlink()
    create(start([machine], processes), 1)
    eventually(lambda: len(leaders(machine.address) - {-1}) == processes)


def test_the_first_replicas_of_the_processes_go_to_different_disks(make_machines):
    (machine,) = make_machines(1)
    odradek(start([machine], 2), "topics create orders --replica-assignment 0,1001")
    eventually(lambda: len(list(machine.directory.rglob("orders-*"))) == 2)
    assert [len(list(each.rglob("orders-*"))) for each in machine.log_dirs] == [1, 1]


@linux_only("PID namespaces")
def test_as_process_1_the_supervisor_reaps_orphans(make_machines):
    (machine,) = make_machines(1)
    namespace = [require("unshare"), "--pid", "--kill-child"]
    if subprocess.run([*namespace, "true"], capture_output=True, timeout=TIMEOUT_S, check=False).returncode:
        unavailable("no PID namespace can be created here")
    machine.prefix = [*namespace, "env", "-u", PARENT, "sh", "-c", '(sleep 600 &); exec "$@"', "sh"]
    machine.start(2)

    def children(pid, *name):
        return map(int, subprocess.check_output([require("pgrep"), "-P", str(pid), *name], timeout=TIMEOUT_S).split())

    (supervisor,) = children(machine.process.pid)
    (orphan,) = children(supervisor, "sleep")
    os.kill(orphan, signal.SIGKILL)
    eventually(lambda: not Path(f"/proc/{orphan}").exists(), "the end of the zombie")
    assert machine.probe("ready") == 200
