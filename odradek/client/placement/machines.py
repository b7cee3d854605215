"""Which brokers share a machine. Each broker reports its own machine, so the answer does not depend on ZooKeeper."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from odradek.client.errors import CommandError
from odradek.client.placement.balance import Broker
from odradek.client.refusals import check_code
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.machine_tags import Machine, WhichMachine
from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest
from odradek.network.protocol.replica_tags import MARK, carried, tags_of
from odradek.network.socket_wrappers import ConnectionFailed

_TIMEOUT_MS = 5_000


@dataclass
class Machines:
    """Tells which brokers share a machine.

    A machine is named by the id of its first broker. A broker without a supervisor is a machine of its own.
    """

    supervised: dict[int, Machine] = field(default_factory=dict)
    unknown: set[int] = field(default_factory=set)
    """The brokers that did not respond, and that no other broker has named."""

    def of(self, broker: int) -> int:
        return self.supervised[broker].brokers[0] if broker in self.supervised else broker

    def is_shared(self, replicas: Sequence[int]) -> bool:
        """Whether two of the replicas are on one machine."""
        return len(set(map(self.of, replicas))) < len(set(replicas))

    def differences(self) -> list[str]:
        """Describes each listener that the serving processes of a machine do not all have alike."""
        found = []
        for first, machine in sorted({each.brokers[0]: each for each in self.supervised.values()}.items()):
            serving = {each.broker for each in machine.listeners}
            for name in sorted({each.name for each in machine.listeners}):
                model, *others = alike = [each for each in machine.listeners if each.name == name]
                faults = {
                    "is missing": serving - {each.broker for each in alike},
                    "is not advertised": {it.broker for it in alike if not it.is_advertised}
                    if any(it.is_advertised for it in alike)
                    else set(),
                    f"has another security protocol on broker {model.broker} than": {
                        it.broker for it in others if it.security_protocol != model.security_protocol
                    },
                    f"has other certificates on broker {model.broker} than": {
                        it.broker for it in others if it.certificates != model.certificates
                    },
                }
                found += [
                    f"listener {name} {fault} on {named(brokers)} of machine {first}; give all its processes the same "
                    f"settings with `odradek configs set --machine {first}`"
                    for fault, brokers in faults.items()
                    if brokers
                ]
        return found


def named(brokers: Collection[int]) -> str:
    return f"broker{'s' if len(brokers) > 1 else ''} {', '.join(map(str, sorted(brokers)))}"


def ask_machines(client: ClusterClient, brokers: Iterable[int]) -> Machines:
    """Asks one broker of each machine."""
    found = Machines()
    for broker in sorted(brokers):
        if broker in found.supervised:
            continue
        try:
            response = client.call_broker(broker, DescribeClusterRequest(unknown_tags=MARK), _TIMEOUT_MS)
        except UnsupportedVersion:
            continue  # Apache Kafka before 2.8
        except (ApiError, ConnectionFailed):
            found.unknown.add(broker)
        else:
            if machine := carried(response, Machine):
                found.supervised |= dict.fromkeys(machine.brokers, machine)
    found.unknown -= found.supervised.keys()
    return found


def machine_of(client: ClusterClient, broker: int) -> Machine:
    """The machine of a broker, even if it is down. Raises CommandError if no broker can tell."""
    live = client.brokers().keys()
    known = ask_machines(client, [broker] if broker in live else live)
    if broker in known.supervised or broker in live - known.unknown:
        return known.supervised.get(broker, Machine(brokers=[broker]))
    question = DescribeClusterRequest(unknown_tags=tags_of(WhichMachine(broker=broker)))
    for other in sorted(live - known.unknown):
        with suppress(ConnectionFailed, UnsupportedVersion):
            response = client.call_broker(other, question, _TIMEOUT_MS)
            check_code(response.error_code, response.error_message, f"the machine of broker {broker}")
            if machine := carried(response, Machine):
                return machine
    raise CommandError(f"no running broker knows the machine of broker {broker}; name its brokers without --machine")


def machine_count(client: ClusterClient) -> int:
    """The number of live machines, which limits the replication factor of a new topic."""
    brokers = client.brokers()
    return len(set(map(ask_machines(client, brokers).of, brokers)))


def brokers_for_plan(client: ClusterClient, metadata: ClusterMetadata) -> list[Broker]:
    """The live brokers with their racks and machines. Raises CommandError if a plan could mistake a machine."""
    machines = ask_machines(client, metadata.brokers)
    if machines.supervised and machines.unknown:
        raise CommandError(
            f"the machine of broker {min(machines.unknown)} is unknown, since it does not respond; stop it or try again"
        )
    found = []
    for each in metadata.brokers.values():
        machine = machines.supervised.get(each.id, Machine())
        found.append(Broker(each.id, each.rack, tuple(machine.brokers), machine.may_share))
    return found
