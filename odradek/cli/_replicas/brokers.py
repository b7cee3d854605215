"""``odradek brokers``: list the brokers, spread the partitions over them, and drain one before it leaves."""

from __future__ import annotations

import click
from rich.filesize import decimal

from odradek.cli._connection.client import bootstrap_option, cluster
from odradek.cli._replicas import reassignment_throttles as throttles
from odradek.cli._replicas.reassign import start, throttle_option, watch
from odradek.cli._replicas.reassignment_files import names, to_json
from odradek.cli._replicas.reassignments import Ongoing, Replicas, ongoing, replicas_of
from odradek.cli._replicas.replica_sizes import Sizes, all_sizes, largest_sizes
from odradek.cli._terminal.output import is_for_people, rows, say, warn
from odradek.client._machines import ask_machines, brokers_for_plan
from odradek.client._placements import placements as read_placements
from odradek.client._refusals import check_code
from odradek.client.cluster_balance import Placement, Plan, PlanError, drain_plan, make_plan
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from odradek.timer.plurals import counted

# Topics may be created on a broker while it is drained, so it is looked at again; not without end.
_ROUNDS = 10

_at_once_option = click.option(
    "--at-once", default=50, show_default=True, type=click.IntRange(1), help="Number of partitions to move at a time."
)
_dry_run_option = click.option(
    "--dry-run", is_flag=True, help="Only print the plan, in the format that `reassign execute` reads."
)


@click.group("brokers")
def command() -> None:
    """List brokers, spread the partitions over them, or move all replicas off some."""


@command.command("list")
@bootstrap_option
def list_(bootstrap_server: str) -> None:
    """List the live brokers with their leader and replica counts, and the replicas on offline brokers."""
    with cluster(bootstrap_server) as client:
        found = client.metadata()
        sizes = all_sizes(client)
        machines = ask_machines(client, [broker for broker, known in sizes.items() if known is not None])
    partitions = [p for topic in found.topics.values() for p in topic.partitions.values()]
    named = {broker_id for p in partitions for broker_id in p.replicas}
    found_rows = []
    for broker_id in sorted(named | found.brokers.keys()):
        address = found.brokers.get(broker_id)
        held = [p for p in partitions if broker_id in p.replicas]
        role = "controller" if broker_id == found.controller_id else ""
        found_rows.append(
            [
                broker_id,
                "(not running)" if address is None else f"{address.host}:{address.port}",
                address.rack if address else None,
                sum(p.leader == broker_id for p in partitions),
                len(held),
                sum(broker_id not in p.isr for p in held),
                _total(sizes.get(broker_id)),
                role,
            ]
        )
        if machines.supervised:
            found_rows[-1].append(machines.of(broker_id) if address or broker_id in machines.supervised else None)
    columns = ["BROKER", "ADDRESS", "RACK", "LEADS", "REPLICAS", "OUT-OF-SYNC", "BYTES", "ROLE"]
    rows([*columns, "MACHINE"] if machines.supervised else columns, found_rows)


def _total(sizes: Sizes | None) -> str | int | None:
    if sizes is None:
        return None
    return decimal(sum(sizes.values())) if is_for_people() else sum(sizes.values())


@command.command("rebalance")
@bootstrap_option
@throttle_option
@_at_once_option
@_dry_run_option
def _rebalance(bootstrap_server: str, throttle: int | None, at_once: int, dry_run: bool) -> None:
    """Spread all partitions over the live brokers, for example after raising `odradek server --processes`.

    The command carries out the plan of `reassign generate --all`, and then elects the preferred leaders. Every broker
    with replicas must be running. If the command is interrupted, running it again resumes with the rest.
    """
    with cluster(bootstrap_server) as client:
        metadata, running, after = read_placements(client)
        if down := {each for replicas in after.values() for each in replicas} - metadata.brokers.keys():
            raise CommandError(f"cannot rebalance without {_named(down)}; start or decommission what is not running")
        if running and not dry_run:
            watch(client, {tp: each.adding for tp, each in running.items()}, "earlier reassignments")
            metadata, _, after = read_placements(client, ended={tp: each.target for tp, each in running.items()})
        try:
            plan = make_plan(brokers_for_plan(client, metadata), _sized(client, after))
        except PlanError as error:
            raise CommandError(f"cannot rebalance: {error}") from None
        if dry_run:
            click.echo(to_json(_targets(plan.changed)))
            return
        _carry_out(client, plan, at_once, throttle, "rebalance")
        _clear_throttles(client, throttle, {p.topic for p in plan.changed} | {tp.topic for tp in running})
        election = ElectLeadersRequest(topic_partitions=None)
        check_code(client.call_controller(election, election.timeout_ms + 10_000).error_code, None)
    text = f"Reassigned {counted(len(plan.changed), 'partition')}, and copied {decimal(plan.bytes_moved)}."
    say(text, partitions=len(plan.changed), bytes=plan.bytes_moved)


@command.command("decommission")
@click.argument("broker_ids", metavar="BROKER_ID...", nargs=-1, required=True, type=click.IntRange(0))
@bootstrap_option
@throttle_option
@_at_once_option
@_dry_run_option
@click.option("--fill-empty", is_flag=True, help="Also move replicas to brokers that have none, such as a new one.")
def decommission(
    broker_ids: tuple[int, ...],
    bootstrap_server: str,
    throttle: int | None,
    at_once: int,
    dry_run: bool,
    fill_empty: bool,
) -> None:
    """Move every replica off each BROKER_ID, and report when it is safe to stop these brokers.

    The replicas go to the brokers with the least data and stay spread across racks; no other replica moves. A broker
    without replicas may have been decommissioned, so it gets some only with --fill-empty, or with a warning if the
    replication factor or the racks need it. If the command is interrupted, the moves in progress continue, and running
    it again resumes with the rest. The brokers may be offline.
    """
    drained, subject = set(broker_ids), _named(set(broker_ids))
    moved: set[str] = set()
    ended: Replicas = {}
    with cluster(bootstrap_server) as client:
        for attempt in range(_ROUNDS):
            metadata, running, after = read_placements(client, ended=ended)
            ended = {tp: each.target for tp, each in running.items()}
            leaving = [tp for tp, each in running.items() if drained.intersection(each.removing)]
            holders = {each for replicas in after.values() for each in replicas}
            holders.update(each for tp in leaving for each in running[tp].removing)
            if not attempt and (unknown := drained.difference(holders, metadata.brokers)):
                raise CommandError(
                    f"broker {min(unknown)} is not running and has no replicas; see `odradek brokers list`"
                )
            if drained.isdisjoint(holders):
                break
            plan = _drain(client, metadata, after, drained, fill_empty=fill_empty)
            if dry_run:
                click.echo(to_json(_targets(plan.changed)))
                return
            if leaving:
                watch(client, {tp: running[tp].adding for tp in leaving}, "earlier reassignments")
                moved.update(tp.topic for tp in leaving)
                continue  # they may have been cancelled or replaced, and the plan with them
            _carry_out(client, plan, at_once, throttle, subject)
            moved.update(p.topic for p in plan.changed)
            ended |= _targets(plan.changed)
        else:
            raise CommandError(f"new replicas keep arriving on {subject}; check which topics are being created")
        _clear_throttles(client, throttle, moved)
    for broker_id in sorted(drained):
        is_running = broker_id in metadata.brokers
        state = (
            "no longer has any replicas. It is safe to stop; new topics may use it until then"
            if is_running
            else "is not running and has no replicas"
        )
        say(f"Broker {broker_id} {state}.", broker=broker_id, running=is_running, moved_topics=sorted(moved))


def _named(broker_ids: set[int]) -> str:
    return f"broker{'s' if len(broker_ids) > 1 else ''} {', '.join(map(str, sorted(broker_ids)))}"


def _drain(
    client: ClusterClient, metadata: ClusterMetadata, after: Replicas, drained: set[int], *, fill_empty: bool
) -> Plan:
    leaderless = [
        TopicPartition(name, number)
        for name, topic in metadata.topics.items()
        for number, partition in topic.partitions.items()
        if partition.leader < 0 and drained.intersection(after[TopicPartition(name, number)])
    ]
    if leaderless:
        raise CommandError(
            f"cannot move partitions that have no leader: {names(leaderless)}; start their brokers first"
        )
    brokers = [each for each in brokers_for_plan(client, metadata) if each.id not in drained]
    if not brokers:
        raise CommandError(f"cannot decommission {_named(drained)}: no other broker is running to take its replicas")
    placements = _sized(client, after)
    empty = set() if fill_empty else {each.id for each in brokers}.difference(*after.values())
    racks = {each.rack for each in brokers if each.id not in empty}
    try:
        plan = drain_plan(
            [each for each in brokers if each.id not in empty or each.rack not in racks], placements, drained
        )
    except PlanError:
        try:
            plan = drain_plan(brokers, placements, drained)
        except PlanError as error:
            raise CommandError(f"cannot decommission {_named(drained)}: {error}") from None
    filled = {each for placement in plan.changed for each in placement.replicas if each in empty}
    if filled:
        warn(f"replicas move to the empty {_named(filled)}, because the replication factor or the racks need that")
    if empty - filled:
        warn(f"no replica moves to the empty {_named(empty - filled)}; --fill-empty changes that")
    return plan


def _sized(client: ClusterClient, assignment: Replicas) -> list[Placement]:
    sizes = largest_sizes(client)
    return [Placement(*tp, list(replicas), sizes.get(tp, 0)) for tp, replicas in sorted(assignment.items())]


def _targets(placements: list[Placement]) -> Replicas:
    return {TopicPartition(p.topic, p.partition): p.replicas for p in placements}


def _carry_out(client: ClusterClient, plan: Plan, at_once: int, throttle: int | None, subject: str) -> None:
    for first in range(0, len(plan.changed), at_once):
        _move(client, _targets(plan.changed[first : first + at_once]), throttle, subject)


def _clear_throttles(client: ClusterClient, throttle: int | None, topics: set[str]) -> None:
    if throttle is not None and not ongoing(client):
        throttles.clear_brokers(client)
        throttles.clear_topics(client, topics)


def _move(client: ClusterClient, wanted: Replicas, throttle: int | None, subject: str) -> None:
    running: dict[TopicPartition, Ongoing] = ongoing(client)
    current = replicas_of(client.metadata(sorted({tp.topic for tp in wanted})))
    there = {tp: target for tp, target in wanted.items() if tp in current}  # topics may be deleted meanwhile
    start(client, there, {tp: current[tp] for tp in there}, running, throttle)
    moves = throttles.plan_moves(current, running, there)
    watch(
        client,
        {tp: move.destinations for tp, move in moves.items()},
        f"{subject}: {counted(len(there), 'partition')}",
    )
