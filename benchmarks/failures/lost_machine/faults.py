"""What happens to the machines. Each fault begins when its function is called, and ends with the stack that it gets."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from typing import NamedTuple

from benchmarks.failures.lost_machine.loads import SETTINGS
from benchmarks.failures.lost_machine.machines import LIMIT_S, MACHINES, ZOOKEEPER_PORT, Machines
from benchmarks.failures.waiting import wait
from odradek.client.admin.topics import create_topic
from odradek.platform.children.child import ManagedProcess

_PARTITIONS, _TOPICS = 5_000, 25
_KAFKAS_SESSION = {"zookeeper.session.timeout.ms": "18000"}
_IMPATIENT = {"librdkafka": "acks=1 request.timeout.ms=8000 socket.timeout.ms=8000"}
_TEN_SECONDS = {"librdkafka": "message.timeout.ms=10000"}
_TO_ZOOKEEPER = [["OUTPUT", "-p", "tcp", "--dport", str(ZOOKEEPER_PORT), "-j", "DROP"]]


class Fault(NamedTuple):
    title: str
    begin: Callable[[Machines, int, ExitStack], None]
    """It gets the number of the machine that fails."""
    seconds: float | None = None
    """None: until the clients have gone on."""
    has_roles: bool = False
    """Whether that machine has the controller and ZooKeeper's leader."""
    clients: Mapping[str, str] = {}
    """These clients also run with these settings."""
    prepare: Callable[[Machines], None] = lambda machines: None
    settings: Mapping[str, str] = {}
    """Those of the brokers that are not the installation's."""


def _drop(machines: Machines, victim: int, rules: list[list[str]], stack: ExitStack) -> None:
    machines.network.drop(victim, rules)
    stack.callback(machines.network.mend, victim, rules)


def _cut(machines: Machines, victim: int, stack: ExitStack) -> None:
    others = ",".join(host for number, host in enumerate(machines.hosts) if number != victim)
    _drop(machines, victim, machines.network.rules("both", others), stack)


def _flap(cuts: list[tuple[int, int]], machines: Machines, victim: int, stack: ExitStack) -> None:
    """Each cut has its seconds, and those of the gap after it."""
    for cut_s, gap_s in cuts:
        with ExitStack() as cut:
            _cut(machines, victim, cut)
            time.sleep(cut_s)
        time.sleep(gap_s)


def _lose(machines: Machines, victim: int, stack: ExitStack) -> None:
    _drop(machines, victim, machines.network.rules("both"), stack)


def _kill(machines: Machines, victim: int, stack: ExitStack) -> None:
    machines.cluster.brokers[victim].kill()
    stack.callback(machines.cluster.brokers[victim].start)


def _freeze(machines: Machines, victim: int, stack: ExitStack) -> None:
    """All processes of the machine stand still, but its kernel still takes connections and requests."""
    listed = subprocess.run(["ip", "netns", "pids", f"broker-{victim}"], capture_output=True, text=True, check=True)
    for pid in map(int, listed.stdout.split()):
        os.kill(pid, signal.SIGSTOP)
        stack.callback(os.kill, pid, signal.SIGCONT)


def _freeze_all(machines: Machines, victim: int, stack: ExitStack) -> None:
    with ExitStack() as pause:
        for number in MACHINES:
            _freeze(machines, number, pause)
        time.sleep(60)


def _run_beside(command: list[str], stack: ExitStack) -> None:
    stack.callback(stack.enter_context(subprocess.Popen(command)).terminate)


def _spin(machines: Machines, victim: int, stack: ExitStack) -> None:
    for _ in range(3 * (os.cpu_count() or 1)):
        _run_beside([sys.executable, "-c", "while True: pass"], stack)


def delay_syncs(processes: Iterable[ManagedProcess], delay_ms: int, stack: ExitStack) -> None:
    calls = "fsync,fdatasync"
    delay = ["strace", "-fqq", "-o", os.devnull, f"-etrace={calls}", f"-einject={calls}:delay_enter={delay_ms}ms"]
    _run_beside([*delay, *(f"-p{each.pid}" for each in processes)], stack)
    time.sleep(1)


def _slow_syncs(machines: Machines, victim: int, stack: ExitStack) -> None:
    delay_syncs(machines.zookeepers.values(), 3_000, stack)
    create_topic(machines.client, "written-slowly", 3, len(MACHINES))


def _stall_zookeepers(machines: Machines, victim: int, stack: ExitStack) -> None:
    """The servers keep their quorum, but hear nothing of the brokers until all sessions have expired."""
    delay_syncs(machines.zookeepers.values(), 1_000, stack)
    with ExitStack() as stall:
        for number in MACHINES:
            _drop(machines, number, [["INPUT", "-p", "tcp", "--dport", str(ZOOKEEPER_PORT), "-j", "DROP"]], stall)
        time.sleep(10)


def _cut_from_zookeeper(machines: Machines, victim: int, stack: ExitStack) -> None:
    _drop(machines, victim, _TO_ZOOKEEPER, stack)


def _cut_from_slow_zookeeper(machines: Machines, victim: int, stack: ExitStack) -> None:
    delay_syncs(machines.zookeepers.values(), 300, stack)
    _cut_from_zookeeper(machines, victim, stack)


def _delay_session(machines: Machines, victim: int, stack: ExitStack) -> None:
    """The broker hears of its expiry. The syncs keep it from a new session until it is cut off."""
    _stall_zookeepers(machines, victim, stack)
    wait(lambda: victim in machines.logged("has ended, starting a new one"), LIMIT_S, "the expiry", 20)
    with ExitStack() as cut:
        _cut_from_zookeeper(machines, victim, cut)
        time.sleep(12)


def _stop_zookeeper(machines: Machines, number: int, stack: ExitStack) -> None:
    machines.zookeepers[number].kill()
    stack.callback(machines.start_zookeeper, number)


def _restart_zookeepers(machines: Machines, victim: int, stack: ExitStack) -> None:
    for number in MACHINES:
        with ExitStack() as restart:
            _stop_zookeeper(machines, number, restart)
        machines.wait_for_quorum()


def _lose_zookeeper(machines: Machines, victim: int, stack: ExitStack) -> None:
    machines.zookeepers[victim].signal(signal.SIGSTOP)
    stack.callback(machines.zookeepers[victim].signal, signal.SIGCONT)


def _stop_all_zookeepers(machines: Machines, victim: int, stack: ExitStack) -> None:
    _kill(machines, victim, stack)
    for number in MACHINES:
        _stop_zookeeper(machines, number, stack)


def _create_many(machines: Machines) -> None:
    for number in range(_TOPICS):
        create_topic(machines.client, f"many-{number}", _PARTITIONS // _TOPICS, len(MACHINES))


FAULTS = {
    "cut": Fault("Cut off", _cut),
    "cut-leader": Fault("Cut off, with the leaders", _cut, has_roles=True),
    "killed": Fault("Broker killed", _kill),
    "lost": Fault("Lost", _lose, clients=SETTINGS),
    "lost-leader": Fault("Lost, with the leaders", _lose, has_roles=True, clients=SETTINGS),
    "thawed": Fault("Frozen for 10 s", _freeze, 10),
    "paused": Fault("All machines frozen for 60 s", _freeze_all, 1),
    "zookeeper-stalled": Fault("All sessions expired, and syncs take 1 s", _stall_zookeepers, 30),
    "late-session": Fault("All sessions expired, and the next one is 12 s late", _delay_session, 5),
    "no-zookeeper": Fault(
        "Cut off from ZooKeeper, with sessions of 18 s",
        _cut_from_zookeeper,
        clients=_TEN_SECONDS,
        settings=_KAFKAS_SESSION,
    ),
    "no-zookeeper-many": Fault(
        f"Cut off from ZooKeeper, whose syncs take 0.3 s, {_PARTITIONS:,} partitions",
        _cut_from_slow_zookeeper,
        prepare=_create_many,
    ),
    # No other broker may count as isolated, or lose its session.
    "busy": Fault("Busy cores", _spin, 20),
    "frozen": Fault("Frozen for 2 s", _freeze, 2),
    "short-cut": Fault("Cut off for 4 s, with sessions of 18 s", _cut, 4, settings=_KAFKAS_SESSION),
    "long-cut": Fault(
        "Cut off for 11 s, with sessions of 18 s", _cut, 11, clients=_IMPATIENT, settings=_KAFKAS_SESSION
    ),
    "flapping": Fault(
        "Cut off five times for 4 s, with sessions of 18 s", partial(_flap, [(4, 3)] * 5), 1, settings=_KAFKAS_SESSION
    ),
    # TCP doubles its wait after each loss. These cuts meet its retransmissions after about 6.5, 13 and 26 s.
    "three-cuts": Fault(
        "Cut off three times for up to 8 s, with sessions of 18 s",
        partial(_flap, [(8, 3), (5, 6), (7, 3)]),
        1,
        settings=_KAFKAS_SESSION,
    ),
    "failover": Fault(f"Controller killed, {_PARTITIONS:,} partitions", _kill, has_roles=True, prepare=_create_many),
    "zookeeper-restart": Fault("ZooKeeper restarted", _restart_zookeepers, 1),
    "zookeeper-leader": Fault("ZooKeeper's leader lost", _lose_zookeeper, 20, has_roles=True),
    "zookeeper-slow": Fault("ZooKeeper's syncs take 3 s", _slow_syncs, 10),
    "zookeeper-down": Fault("ZooKeeper and a broker down", _stop_all_zookeepers, 15),
}
MEASURED = tuple(FAULTS)[:5]
