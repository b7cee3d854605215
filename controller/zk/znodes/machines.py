"""`/brokers/machines/N`, which Kafka does not have: the brokers that `odradek server --processes` runs beside broker N.

A machine is named by the id of its first broker. The znode is persistent, so a process keeps its broker id when the
machine's disks are replaced. A broker that no znode lists is a machine of its own.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.payloads import PayloadError, encode_object, parse_object

MACHINES = "/brokers/machines"


def read_machines(zk: ZnodeAccess) -> dict[int, dict[int, int]]:
    """Return the broker id of each process number, by machine. Raises `ZkError` and `PayloadError`."""
    names = [name for name in zk.children(MACHINES, watch=False) if name.isdecimal()]
    if not names:
        return {}
    found = zip(names, zk.read_all([f"{MACHINES}/{name}" for name in names]), strict=True)
    return {int(name): _decode(name, item[0]) for name, item in found if item is not None}


def machine_by_broker(machines: Mapping[int, Mapping[int, int]]) -> dict[int, int]:
    """Inverts the result of `read_machines`."""
    return {broker: machine for machine, processes in machines.items() for broker in processes.values()}


def processes_beside(zk: ZnodeAccess, broker: int) -> list[int]:
    """All brokers that the machine of this one has ever had, in the order of their processes."""
    found = next((each for each in read_machines(zk).values() if broker in each.values()), {0: broker})
    return [found[number] for number in sorted(found)]


def write_machine(zk: ZnodeAccess, processes: Mapping[int, int]) -> None:
    """Stores the broker id of each process number; the first process has the number 0. Raises `ZkError`."""
    path = f"{MACHINES}/{processes[0]}"
    data = encode_object({"version": 1, "processes": {str(number): processes[number] for number in sorted(processes)}})
    zk.create_recursive(path, data, fail_if_exists=False)
    zk.update(path, lambda _: data)


def _decode(name: str, data: bytes | None) -> dict[int, int]:
    try:
        return {int(number): int(broker) for number, broker in (parse_object(data) or {})["processes"].items()}
    except (AttributeError, KeyError, TypeError, ValueError):
        raise PayloadError(f"{MACHINES}/{name} cannot be read; delete it, and restart that machine") from None
