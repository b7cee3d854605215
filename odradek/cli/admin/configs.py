"""``odradek configs``: the configuration of topics, brokers, groups and client metrics, and the quotas of clients."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from odradek.broker.admin.configs import (
    BROKER_RESOURCE,
    CLIENT_METRICS_RESOURCE,
    GROUP_RESOURCE,
    LOGGER_RESOURCE,
    TOPIC_RESOURCE,
)
from odradek.broker.config.group_config import ALL_GROUP_KEYS
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigError, ConfigKey
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.broker.config.ports import PORT_KEYS, check_apart, shifted_value
from odradek.cli.admin.config_changes import HIDDEN, Value, change, configs_of, quotas_of
from odradek.cli.admin.config_entities import Entity, Part, chosen, entity_options
from odradek.cli.connection.client import bootstrap_option, cluster, instead_of_brokers
from odradek.cli.terminal.config_texts import add_config, key_value, properties
from odradek.cli.terminal.output import line, listing, say, warn
from odradek.cli.terminal.table import escaped
from odradek.client.admin.configs import config_value
from odradek.client.errors import CommandError
from odradek.client.groups.listing import configured_groups
from odradek.client.placement.machines import ask_machines, machine_of, named
from odradek.client.refusals import check_code
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.list_client_metrics_resources import ListClientMetricsResourcesRequest

_Changes = dict[str, str | None]
_KEYS: dict[str, Mapping[str, ConfigKey]] = {"topics": TOPIC_KEYS, "groups": ALL_GROUP_KEYS, "brokers": BROKER_KEYS}
dry_run_option = click.option(
    "--dry-run", is_flag=True, help="Validate the change on the broker and show it, without applying it."
)


def _complete_key(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """The keys that start with `incomplete`. The cluster is not asked."""
    try:
        kind = chosen(context.params).kind
    except CommandError:
        return []
    return sorted(name for name in _KEYS.get(kind.name, ()) if name.startswith(incomplete))


def _complete_assignment(context: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """Complete the key of a `KEY=VALUE` argument, as `_complete_key` does, and append the `=`."""
    return [f"{name}=" for name in _complete_key(context, parameter, incomplete)]


@click.group("configs")
def command() -> None:
    """Show and change configuration while the cluster runs."""


@command.command("describe")
@entity_options
@bootstrap_option
@click.option("--all", "every", is_flag=True, help="Also show static and default values, not only dynamic overrides.")
def describe_(bootstrap_server: str, every: bool, **choice: Any) -> None:
    """Show the configuration of an entity, or of all entities of a type if no name is given."""
    entity = chosen(choice)
    with cluster(bootstrap_server) as client:
        found = quotas_of(client, entity) if entity.has_quotas else _described(client, entity)
    shown = {
        name: values if every or entity.kind.resource == LOGGER_RESOURCE else [each for each in values if each.own]
        for name, values in found.items()
    }
    facts = [_facts(name, value) for name, values in shown.items() for value in values]
    listing(facts, lambda: _print(shown))


def _described(client: ClusterClient, entity: Entity) -> dict[str, list[Value]]:
    names = [entity.name] if entity.name is not None else _all_names(client, entity)
    if entity.is_machine:
        names = list(map(str, machine_of(client, int(names[0])).brokers))
    return {str(_named(entity, name)): configs_of(client, entity, name) for name in names}


def _named(entity: Entity, name: str) -> str:
    if name:
        return f"{entity.kind.singular} {name}"
    return f"the default of {entity.kind.name}"


def _all_names(client: ClusterClient, entity: Entity) -> list[str]:
    kind = entity.kind
    if kind.resource == TOPIC_RESOURCE:
        return sorted(client.metadata().topics)
    if kind.resource in (BROKER_RESOURCE, LOGGER_RESOURCE):
        brokers = [str(each) for each in sorted(client.brokers())]
        return [*brokers, ""] if kind.resource == BROKER_RESOURCE else brokers
    if kind.resource == GROUP_RESOURCE:
        return sorted(configured_groups(client))
    if kind.resource == CLIENT_METRICS_RESOURCE:
        subscriptions = client.call_any(ListClientMetricsResourcesRequest())
        check_code(subscriptions.error_code, None, f"{entity}")
        return sorted(each.name for each in subscriptions.client_metrics_resources)
    raise CommandError(f"specify the name of the {kind.singular} with --entity-name", exit_code=2)


def _facts(entity: str, value: Value) -> dict[str, object]:
    return {
        "entity": entity,
        "key": value.key,
        "value": value.shown,
        "source": value.source,
        "read_only": value.read_only,
        "sensitive": value.sensitive,
        "without_it": value.below,
    }


def _print(found: Mapping[str, list[Value]]) -> None:
    for name, values in found.items():
        if not values:
            click.echo(escaped(f"No configs are set for {name}."))
            continue
        click.echo(escaped(f"{name}:"))
        for value in values:
            below = f", overrides {value.below}" if value.own and value.below is not None else ""
            read_only = ", read-only" if value.read_only else ""
            click.echo(escaped(f"  {value.key}={value.shown}  ({value.source}{below}{read_only})"))
    if not found:
        click.echo("No configs are set.")


@command.command("explain")
@click.argument("patterns", nargs=-1, required=True, metavar="KEY...")
def explain(patterns: tuple[str, ...]) -> None:
    """Show what a broker, topic, group or client metrics config means, with its type, default and update mode.

    KEY may be a pattern such as 'log.retention.*'. No cluster is needed: `configs describe` shows the current values.
    """
    from odradek.broker.config.reference_page import explanations  # the other commands need no descriptions

    found = {pattern: list(explanations(pattern)) for pattern in patterns}
    for pattern, texts in found.items():
        if not texts:
            raise CommandError(f"no config matches {pattern!r}; a pattern such as '*retention*' searches the keys", 2)
    click.echo("\n\n".join(text for texts in found.values() for text in texts))


@command.command("set")
@click.argument("pairs", nargs=-1, metavar="[KEY=VALUE]...", shell_complete=_complete_assignment)
@entity_options
@bootstrap_option
@click.option(
    "--add-config",
    "added",
    multiple=True,
    metavar="K=V,K=[V,V]",
    help="Configs to set, separated by commas, as in kafka-configs.",
)
@click.option(
    "--add-config-file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Read the configs to set from a file of KEY=VALUE lines.",
)
@dry_run_option
def set_(
    pairs: tuple[str, ...],
    bootstrap_server: str,
    added: tuple[str, ...],
    add_config_file: Path | None,
    dry_run: bool,
    **choice: Any,
) -> None:
    """Set configs or quotas of one entity, and show what changes."""
    wanted: dict[str, str] = {}
    if add_config_file is not None:
        wanted.update(properties(add_config_file))
    for text in added:
        wanted.update(add_config(text))
    wanted.update(key_value(text) for text in pairs)
    if not wanted:
        raise CommandError("nothing to set: specify KEY=VALUE, --add-config or --add-config-file", exit_code=2)
    _change(bootstrap_server, chosen(choice), {key: config_value(key, text) for key, text in wanted.items()}, dry_run)


@command.command("delete")
@click.argument("keys", nargs=-1, metavar="[KEY]...", shell_complete=_complete_key)
@entity_options
@bootstrap_option
@click.option(
    "--delete-config",
    "deleted",
    multiple=True,
    metavar="K,K",
    help="Keys to delete, separated by commas, as in kafka-configs.",
)
@click.option(
    "--zookeeper",
    is_eager=True,
    callback=instead_of_brokers,
    metavar="HOST:PORT[/CHROOT]",
    help="Delete a broker's configs directly in this ZooKeeper. Needs no running broker.",
)
@click.option(
    "--zookeeper-dir",
    is_eager=True,
    callback=instead_of_brokers,
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    help="Like --zookeeper, for the data directory of an embedded ZooKeeper that is not running.",
)
@click.option(
    "--zookeeper-config",
    is_eager=True,
    callback=instead_of_brokers,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A broker's server.properties, for the TLS and ACL settings of the connection to ZooKeeper.",
)
@dry_run_option
def delete(
    keys: tuple[str, ...],
    bootstrap_server: str,
    deleted: tuple[str, ...],
    dry_run: bool,
    zookeeper: str | None = None,
    zookeeper_dir: Path | None = None,
    zookeeper_config: Path | None = None,
    **choice: Any,
) -> None:
    """Delete configs or quotas of one entity, and show the values that apply instead."""
    wanted = [*keys, *(key.strip() for text in deleted for key in text.split(","))]
    if not wanted or not all(wanted):
        raise CommandError("nothing to delete: specify KEY or --delete-config", exit_code=2)
    if (zookeeper, zookeeper_dir, zookeeper_config) == (None, None, None):
        _change(bootstrap_server, chosen(choice), dict.fromkeys(wanted), dry_run)
        return
    from odradek.cli.admin.stored_configs import delete_stored  # the other commands need no ZooKeeper client

    delete_stored(
        chosen(choice),
        wanted,
        connect=zookeeper,
        directory=zookeeper_dir,
        config_file=zookeeper_config,
        dry_run=dry_run,
    )


def _change(bootstrap_server: str, entity: Entity, wanted: dict[str, str | None], dry_run: bool) -> None:
    if not entity.is_one:
        raise CommandError(f"cannot change {entity} at once: specify one entity with --entity-name", exit_code=2)
    with cluster(bootstrap_server) as client:
        planned = _changes_by_process(client, entity, wanted) if entity.is_machine else {entity: wanted}
        before = {each: _before(client, each) for each in planned}
        # A request that is wrong in one key or for one process shall change no other, on brokers of any kind.
        for each, values in planned.items():
            change(client, each, values, validate_only=True)
        if not entity.is_machine:
            _warn_of_siblings(client, entity)
        for each, values in planned.items():
            if not dry_run:
                change(client, each, values, validate_only=False)
            changes = [_show_change(each, key, before[each].get(key), value, dry_run) for key, value in values.items()]
            line(f"Nothing was changed in {each}." if dry_run or not any(changes) else f"Changed {each}.")


def _changes_by_process(
    client: ClusterClient, entity: Entity, wanted: Mapping[str, str | None]
) -> dict[Entity, _Changes]:
    """Translate a machine's config changes into those of each of its processes, with the ports shifted.

    `wanted` has the ports of the first process. Raises CommandError unless all processes can change.
    """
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


def _warn_of_siblings(client: ClusterClient, entity: Entity) -> None:
    """Names the other processes of the machine, if the entity is one broker."""
    if entity.kind.resource not in (BROKER_RESOURCE, LOGGER_RESOURCE) or not entity.name:
        return
    broker = int(entity.name)
    machine = ask_machines(client, [broker]).supervised.get(broker)
    if machine and (others := set(machine.brokers) - {broker}):
        remedy = f"; --machine {machine.brokers[0]} changes all" if entity.kind.resource == BROKER_RESOURCE else ""
        warn(f"this does not change {named(others)} on the same machine{remedy}")


def _before(client: ClusterClient, entity: Entity) -> dict[str, Value]:
    if entity.has_quotas:
        return {value.key: value for values in quotas_of(client, entity).values() for value in values}
    return {value.key: value for value in configs_of(client, entity, entity.name or "")}


def _show_change(entity: Entity, key: str, before: Value | None, value: str | None, dry_run: bool) -> bool:
    """Whether it is one: `- key=old` and `+ key=new`; a line with a space in front where nothing changes."""
    old = None if before is None else before.shown
    new = value if value is not None else None if before is None else before.below if before.own else before.value
    sensitive = before is not None and before.sensitive
    if sensitive:
        old, new = (HIDDEN if old is not None else None), (HIDDEN if value is not None else None)
    own = before is not None and before.own
    lines = []
    same = old == new and not sensitive and own == (value is not None)
    if same:
        lines = [f"  {key}={new}" if new is not None else f"  {key} is not set"]
    else:
        if old is not None:
            lines.append(f"- {key}={old}{'' if own else '  (not set here)'}")
        if new is not None:
            lines.append(f"+ {key}={new}{'' if value is not None else '  (not set here)'}")
        elif own:
            lines.append(f"+ {key} is reset to its default")
    facts = {"entity": str(entity), "key": key, "before": old, "after": new, "applied": not dry_run}
    say("\n".join(lines), **facts)
    return not same
