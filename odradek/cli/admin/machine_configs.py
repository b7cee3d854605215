"""`odradek configs --machine`: one change for all processes of a machine, each with its own ports."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.admin.configs import BROKER_RESOURCE, LOGGER_RESOURCE
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.ports import PORT_KEYS, check_apart, shifted_value
from odradek.cli.admin.config_entities import Entity, Part
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.client.placement.machines import ask_machines, machine_of, named
from odradek.network.client.cluster_client import ClusterClient

Changes = dict[str, str | None]


def changes_by_process(
    client: ClusterClient, entity: Entity, wanted: Mapping[str, str | None]
) -> dict[Entity, Changes]:
    """`wanted` has the ports of the first process. Raises CommandError unless all processes can change."""
    broker = int(entity.name or "")
    machine = machine_of(client, broker)
    if down := set(machine.brokers) - client.brokers().keys():
        raise CommandError(
            f"cannot reach {named(down)} of this machine, so nothing was changed; every process must be running and "
            "have the listener that this command connects to"
        )
    offsets = dict(zip(machine.brokers, machine.port_offsets or [0] * len(machine.brokers), strict=True))
    if any(map(wanted.get, PORT_KEYS)):
        if len(set(offsets.values())) < len(offsets):
            raise CommandError("this machine's release does not report its ports; upgrade it, or use --broker")
        if offsets[broker]:
            raise CommandError(f"specify the ports of the first process, with --machine {machine.brokers[0]}", 2)
    try:
        for key, text in wanted.items():
            check_apart(key, text or "", offsets.values())
    except ConfigError as error:
        raise CommandError(str(error)) from None
    return {
        Entity((Part(entity.kind, str(each)),)): {
            key: text and shifted_value(key, text, offset) for key, text in wanted.items()
        }
        for each, offset in offsets.items()
    }


def warn_of_siblings(client: ClusterClient, entity: Entity) -> None:
    """Names the other processes of the machine, if the entity is one broker."""
    if entity.kind.resource not in (BROKER_RESOURCE, LOGGER_RESOURCE) or not entity.name:
        return
    broker = int(entity.name)
    machine = ask_machines(client, [broker]).supervised.get(broker)
    if machine and (others := set(machine.brokers) - {broker}):
        remedy = f"; --machine {machine.brokers[0]} changes all" if entity.kind.resource == BROKER_RESOURCE else ""
        warn(f"this does not change {named(others)} on the same machine{remedy}")
