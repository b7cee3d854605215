"""The commands of ``odradek dev`` that cause real events. Each returns when its event has taken effect."""

from __future__ import annotations

from pathlib import Path

import click

from odradek.cli.servers.dev_running import clusters_on, none_running, only_cluster, port_option
from odradek.cli.terminal.output import output_option, say
from odradek.client.errors import CommandError
from odradek.dev.discovery.channel import ask_supervisor

_OF_BROKERS = {
    "stop": ("stop_broker", "Stopped"),
    "start": ("start_broker", "Started"),
    "restart": ("restart", "Restarted"),
    "kill": ("kill", "Killed"),
    "pause": ("pause", "Paused"),
    "resume": ("resume", "Resumed"),
}
_OF_THE_REGISTRY = {"stop": ("stop_registry", "Stopped"), "start": ("start_registry", "Started")}


def directory_of(port: int | None) -> Path:
    """Return the directory of the one running cluster, or of that on `port`. Raises CommandError."""
    if not (clusters := clusters_on(port)):
        raise none_running(port)
    return Path(only_cluster(clusters, "--port").directory)


@click.command("broker")
@click.argument("action", type=click.Choice(list(_OF_BROKERS)))
@click.argument("broker_id", metavar="ID", type=click.IntRange(0))
@port_option
@output_option
def broker(action: str, broker_id: int, port: int | None) -> None:
    """Stop, start, restart, kill (SIGKILL), pause (SIGSTOP) or resume one broker."""
    do, done = _OF_BROKERS[action]
    ask_supervisor(directory_of(port), do, broker=broker_id)
    say(f"{done} broker {broker_id}.", broker=broker_id, action=action)


@click.command("registry")
@click.argument("action", type=click.Choice(list(_OF_THE_REGISTRY)))
@port_option
@output_option
def registry(action: str, port: int | None) -> None:
    """Stop or start the schema registry. While it is stopped, its connections are closed unanswered."""
    do, done = _OF_THE_REGISTRY[action]
    if not ask_supervisor(directory_of(port), "describe")["has_registry"]:
        raise CommandError("the cluster has no schema registry")
    ask_supervisor(directory_of(port), do)
    say(f"{done} the schema registry.", action=action)


@click.command("move-leader")
@click.argument("topic")
@click.option("--partition", type=click.IntRange(0), default=0, show_default=True, help="The partition.")
@click.option("--to", type=click.IntRange(0), metavar="ID", help="The new leader. Default: any other replica.")
@port_option
@output_option
def move_leader(topic: str, partition: int, to: int | None, port: int | None) -> None:
    """Make another replica the leader of a partition.

    It also becomes the preferred leader. The old leader does not drain the partition first, so records with acks=1
    can be lost, as on Kafka.
    """
    leader = ask_supervisor(directory_of(port), "move_leader", arguments=[topic, partition, to])
    say(f"Broker {leader} leads {topic}-{partition}.", leader=leader)


def _event(name: str, subject: str, text: str, done: str) -> click.Command:
    @click.command(name, help=text)
    @click.argument(subject)
    @port_option
    @output_option
    def command(port: int | None, **given: str) -> None:
        ask_supervisor(directory_of(port), name.replace("-", "_"), arguments=[given[subject]])
        say(done.format(given[subject]), **given)

    return command


EVENTS = (
    broker,
    registry,
    move_leader,
    _event("rebalance", "group", "Start a rebalance that moves a group's partitions.", "Group {} is rebalancing."),
    _event("fence", "transactional_id", "Fence a producer, and abort its open transaction.", "Fenced {}."),
    _event("compact", "topic", "Compact all records of a topic now.", "Compacted {}."),
    _event("apply-retention", "topic", "Delete the expired records of a topic now.", "Applied the retention of {}."),
)
