"""``odradek brokers``: list the brokers, spread the partitions over them, and drain one before it leaves."""

from __future__ import annotations

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.replicas.mover import AT_ONCE, Mover
from odradek.cli.replicas.planning import require_holders, sized, takers
from odradek.cli.replicas.reassign import ignore_space_option, throttle_option, warn_of_space
from odradek.cli.replicas.reassignment_files import names, to_json
from odradek.cli.replicas.sizes import all_sizes
from odradek.cli.terminal.output import is_for_people, rows, say, warn
from odradek.client.admin.log_dirs import Sizes
from odradek.client.admin.replicas import elect_leaders, end_widening
from odradek.client.errors import CommandError
from odradek.client.placement.balance import Plan, PlanError, drain_plan, make_plan
from odradek.client.placement.fitted_plan import targets_of
from odradek.client.placement.machines import ask_machines, machine_of, named
from odradek.client.placement.replicas import Placements, Replicas
from odradek.client.placement.replicas import placements as read_placements
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted

# Topics may be created on a broker while it is drained, so it is looked at again; not without end.
_ROUNDS = 10

_at_once_option = click.option(
    "--at-once",
    default=AT_ONCE,
    show_default=True,
    type=click.IntRange(1),
    help="Number of partitions to move at a time.",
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
    holders = {broker_id for p in partitions for broker_id in p.replicas}
    found_rows = []
    for broker_id in sorted(holders | found.brokers.keys()):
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
@ignore_space_option
def _rebalance(bootstrap_server: str, throttle: int | None, at_once: int, dry_run: bool, ignore_space: bool) -> None:
    """Spread all partitions over the live brokers, for example after raising `odradek server --processes`.

    The command carries out the plan of `reassign generate --all`, and then elects the preferred leaders. Every broker
    with replicas must be running. If the command is interrupted, running it again resumes with the rest.

    The partitions move in batches that fit the disks. Those that cannot fit are named, and the exit code is then 1.
    """
    with cluster(bootstrap_server) as client:
        mover = Mover(client, "rebalance", at_once, throttle, ignores_space=ignore_space)
        found = read_placements(client)
        require_holders(found, found.targets, "rebalance")
        if found.running and not dry_run:
            found = read_placements(client, ended=mover.finish(found.running))
        plan = _balance(client, found, minds_room=False)
        if dry_run:
            _print(client, plan, found)
            return
        mover.carry_out(targets_of(plan))
        if skipped := mover.skipped:
            # A skipped partition may also have had a replica to move off a full disk.
            mover.carry_out(targets_of(_balance(client, read_placements(client, ended=mover.moved), minds_room=True)))
        mover.clear_throttles()
        elect_leaders(client)
    if skipped:
        raise CommandError(mover.refusal(skipped))
    text = f"Reassigned {counted(len(plan.changed), 'partition')}, and copied {decimal(plan.bytes_moved)}."
    say(text, partitions=len(plan.changed), bytes=plan.bytes_moved)


def _balance(client: ClusterClient, found: Placements, *, minds_room: bool) -> Plan:
    require_holders(found, found.targets, "rebalance")
    try:
        return make_plan(takers(client, found, minds_room=minds_room), sized(client, found.targets))
    except PlanError as error:
        raise CommandError(f"cannot rebalance: {error}") from None


@command.command("decommission")
@click.argument("broker_ids", metavar="BROKER_ID...", nargs=-1, required=True, type=click.IntRange(0, 2**31 - 1))
@bootstrap_option
@throttle_option
@_at_once_option
@_dry_run_option
@click.option("--fill-empty", is_flag=True, help="Also move replicas to brokers that have none, such as a new one.")
@click.option("--machine", is_flag=True, help="Decommission all processes on the machine of each BROKER_ID.")
@ignore_space_option
def decommission(
    broker_ids: tuple[int, ...],
    bootstrap_server: str,
    throttle: int | None,
    at_once: int,
    dry_run: bool,
    fill_empty: bool,
    machine: bool = False,
    ignore_space: bool = False,
) -> None:
    """Move every replica off each BROKER_ID, and report when it is safe to stop these brokers.

    The replicas go to the brokers with the least data and stay spread across racks; no other replica moves. A broker
    without replicas may have been decommissioned, so it gets some only with --fill-empty, or with a warning if the
    replication factor or the racks need it. If the command is interrupted, the moves in progress continue, and running
    it again resumes with the rest. The brokers may be offline.

    The partitions move in batches that fit the disks. Those that cannot fit are named, and the exit code is then 1.
    """
    ended: Replicas = {}
    with cluster(bootstrap_server) as client:
        drained, siblings = _with_siblings(client, set(broker_ids), whole_machines=machine)
        subject = named(drained)
        mover = Mover(client, subject, at_once, throttle, ignores_space=ignore_space)
        if not dry_run:  # or the controller could widen a new topic onto these brokers
            end_widening(client)
        for attempt in range(_ROUNDS):
            metadata, running, after = found = read_placements(client, ended=ended)
            ended = {tp: each.target for tp, each in running.items()}
            leaving = [tp for tp, each in running.items() if drained.intersection(each.removing)]
            holders = {each for replicas in after.values() for each in replicas}
            holders.update(each for tp in leaving for each in running[tp].removing)
            unknown = drained.difference(holders, metadata.brokers, siblings if machine else ())
            if not attempt and unknown:
                raise CommandError(
                    f"broker {min(unknown)} is not running and has no replicas; see `odradek brokers list`"
                )
            if drained.isdisjoint(holders):
                break
            plan = _drain(client, found, drained, fill_empty=fill_empty, minds_room=not ignore_space)
            if dry_run:
                _print(client, plan, found)
                return
            if leaving:
                ended = mover.finish({tp: running[tp] for tp in leaving})
                continue  # they may have been cancelled or replaced, and the plan with them
            has_tried = mover.carry_out(targets_of(plan))
            if mover.skipped and (not has_tried or attempt == _ROUNDS - 1):  # the next plan may find other brokers
                mover.clear_throttles()
                raise CommandError(f"do not stop {subject} yet; {mover.refusal(mover.skipped)}")
            ended |= mover.moved
        else:
            raise CommandError(f"new replicas keep arriving on {subject}; check which topics are being created")
        mover.clear_throttles()
    for each in sorted(drained):
        _report(each, siblings.get(each, set()) - drained, mover.topics, is_running=each in metadata.brokers)


def _with_siblings(
    client: ClusterClient, given: set[int], *, whole_machines: bool
) -> tuple[set[int], dict[int, set[int]]]:
    """The brokers to drain, and for each supervised one, all brokers of its machine."""
    if whole_machines:
        machines = [set(machine_of(client, each).brokers) for each in sorted(given)]
        return given.union(*machines), {each: machine for machine in machines if len(machine) > 1 for each in machine}
    known = ask_machines(client, client.brokers()).supervised
    siblings = {each: set(known[each].brokers) for each in sorted(given & known.keys())}
    for each, machine in siblings.items():
        if others := machine - given:
            warn(
                f"broker {each} shares its machine with {named(others)}, where replicas stay and may arrive; to remove "
                "the machine, pass --machine"
            )
    return given, siblings


def _report(broker: int, staying: set[int], topics: set[str], *, is_running: bool) -> None:
    if staying:
        state = f"no longer has any replicas. Keep its machine, which also runs {named(staying)}"
    elif is_running:
        state = "no longer has any replicas. It is safe to stop; new topics may use it until then"
    else:
        state = "is not running and has no replicas"
    facts = {"siblings": sorted(staying)} if staying else {}
    say(f"Broker {broker} {state}.", broker=broker, running=is_running, moved_topics=sorted(topics), **facts)


def _drain(client: ClusterClient, found: Placements, drained: set[int], *, fill_empty: bool, minds_room: bool) -> Plan:
    metadata, _, after = found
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
    brokers = [each for each in takers(client, found, minds_room=minds_room) if each.id not in drained]
    if not brokers:
        raise CommandError(f"cannot decommission {named(drained)}: no other broker is running to take its replicas")
    placements = sized(client, after)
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
            raise CommandError(f"cannot decommission {named(drained)}: {error}") from None
    filled = {each for placement in plan.changed for each in placement.replicas if each in empty}
    if filled:
        warn(f"replicas move to the empty {named(filled)}, because the replication factor or the racks need that")
    if empty - filled:
        warn(f"no replica moves to the empty {named(empty - filled)}; --fill-empty changes that")
    return plan


def _print(client: ClusterClient, plan: Plan, found: Placements) -> None:
    warn_of_space(client, targets_of(plan), found.targets, found.running, {})
    click.echo(to_json(targets_of(plan)))
