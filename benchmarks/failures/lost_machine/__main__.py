"""Measures what running clients suffer when one machine of three fails. It needs root.

    python -m benchmarks.failures.lost_machine [--target odradek|kafka] [--faults cut lost ...] [--processes 2] [--tls]

Each machine is a network namespace with a broker and an Apache ZooKeeper server, with the installation's timeouts. Each
fault gets a new cluster. Each client sends 20 records a second to six partitions, and reads them in a group whose
coordinator is on the failing machine. A cell has the longest waits in seconds: the producer's / the consumer's.
A fault lasts until all clients have gone on, but at most `--seconds`.
"""

from __future__ import annotations

import argparse
import json
import shutil
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.failures.lost_machine.faults import FAULTS, MEASURED, Fault
from benchmarks.failures.lost_machine.loads import NAMES, Cost, Load
from benchmarks.failures.lost_machine.machines import LIMIT_S, MACHINES, Machines
from benchmarks.failures.waiting import wait
from tests.campaign import isolation
from tests.campaign.network import Network
from tests.reference import kafka


class Result(NamedTuple):
    victim: int
    leaders_s: float | None
    """Until the clients' partitions had new leaders; None if they kept theirs."""
    isolated: list[int]
    expired: list[int]
    """Both name the machines whose brokers have logged that."""
    costs: dict[str, Cost]


def _wait_for_clients(loads: dict[str, Load]) -> int:
    """Returns the time since which they write and read."""
    since_ns = time.monotonic_ns()
    for name, load in loads.items():
        wait(partial(load.has_gone_on, since_ns), LIMIT_S, f"the records of the client {name}", 500)
    return since_ns


def _suffer(machines: Machines, fault: Fault, victim: int, loads: dict[str, Load], limit_s: float) -> int | None:
    """Returns when the partitions had new leaders."""
    leaderless, led_ns = {-1, *machines.brokers_of(victim)}, None
    topics = [each.topic for each in loads.values()]
    with ExitStack() as stack:
        fault.begin(machines, victim, stack)
        end = time.monotonic() + (fault.seconds or limit_s)
        while time.monotonic() < end:
            time.sleep(0.5 if led_ns else 0.1)
            if led_ns is None and leaderless.isdisjoint(machines.seen_by((victim + 1) % 3, topics)[0]):
                led_ns = time.monotonic_ns()
            if led_ns and not fault.seconds and all(each.has_gone_on(led_ns + 10**9) for each in loads.values()):
                break
    return led_ns


def measure(network: Network, fault: Fault, options: argparse.Namespace, stack: ExitStack) -> Result:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-lost-")))
    if options.keep:
        stack.callback(shutil.copytree, directory, options.keep / directory.name, ignore=shutil.ignore_patterns("data"))
    machines = Machines(network, directory, stack, options.tls, options.source)
    for number in MACHINES:
        machines.start_zookeeper(number)
    victim = machines.wait_for_quorum().index("leader" if fault.has_roles else "follower")
    other, settings = (victim + 1) % 3, {**fault.settings, **dict(each.split("=", 1) for each in options.set)}
    sides = {(victim + 2) % 3: options.follower} if options.follower else {}
    machines.start_brokers(options.target, victim if fault.has_roles else other, options.processes, settings, sides)
    fault.prepare(machines)
    loads = {name: Load(machines, victim, name, "", stack) for name in options.clients}
    for name in (each for each in options.clients if each in fault.clients):
        loads[f"{name}, with settings"] = Load(machines, victim, name, fault.clients[name], stack)
    _wait_for_clients(loads)
    time.sleep(3)
    began_ns = time.monotonic_ns()
    led_ns = _suffer(machines, fault, victim, loads, options.seconds)
    topics = [each.topic for each in loads.values()]
    wait(lambda: machines.seen_by(other, topics)[1], LIMIT_S, "the return of the machine", 500)
    ended_ns = _wait_for_clients(loads)
    now_ns = time.monotonic_ns()
    return Result(
        victim,
        led_ns and (led_ns - began_ns) / 1e9,
        machines.logged("this broker is isolated"),
        machines.logged("has ended, starting a new one|Session expired"),
        {name: each.cost(began_ns, ended_ns, now_ns) for name, each in loads.items()},
    )


def _cells(result: Result) -> dict[str, str]:
    lost = [each for cost in result.costs.values() for each in cost.lost_at_s]
    return {
        "Until the partitions have new leaders": "" if result.leaders_s is None else f"{result.leaders_s:.1f}",
        **{name: f"{cost.write_s:.1f} / {cost.read_s:.1f}" for name, cost in result.costs.items()},
        "Records that failed": str(sum(cost.failed for cost in result.costs.values())),
        "Records acknowledged and lost": f"{len(lost)}, until {max(lost):.1f} s" if lost else "0",
        "Records stored twice": str(sum(cost.repeated for cost in result.costs.values())),
        "Other machines that were isolated or expired": str(len({*result.isolated, *result.expired} - {result.victim})),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", choices=("odradek", "kafka"), default="odradek")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=MEASURED)
    parser.add_argument("--clients", nargs="+", choices=NAMES, default=NAMES)
    parser.add_argument("--seconds", type=float, default=75, help="the longest that a fault lasts")
    parser.add_argument("--processes", type=int, default=1, help="Odradek's brokers on each machine")
    parser.add_argument("--tls", action="store_true", help="for clients, brokers and ZooKeeper")
    parser.add_argument("--set", nargs="+", default=(), metavar="KEY=VALUE", help="settings of the brokers")
    parser.add_argument("--source", type=Path, metavar="DIR", help="run the brokers from another release's source")
    parser.add_argument("--follower", metavar="SIDE", help="kafka or a commit, for one machine that does not fail")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results there")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="copy the logs there")
    options = parser.parse_args()
    if "kafka" in (options.target, options.follower) or "Java" in options.clients:
        kafka.libraries()  # Inside the namespace, Maven could not fetch them.
    isolation.enter("benchmarks.failures.lost_machine")
    if isolation.missing():
        parser.error(f"namespaces cannot be created: {isolation.missing()}")
    network, results = Network(len(MACHINES)), {}
    for name in options.faults:
        with ExitStack() as stack:
            results[name] = measure(network, FAULTS[name], options, stack)
    if options.json:
        options.json.write_text(json.dumps(results))
    columns = list(map(_cells, results.values()))
    print(f"| Seconds | {' | '.join(FAULTS[name].title for name in results)} |\n| --- |{' --: |' * len(results)}")
    for row in max(columns, key=len):
        print(f"| {row} | {' | '.join(column.get(row, '') for column in columns)} |")


if __name__ == "__main__":
    main()
