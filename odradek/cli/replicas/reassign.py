"""``odradek reassign``: move replicas between brokers, with the same files as Kafka's own tool."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from dataclasses import replace

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster, servers_option
from odradek.cli.connection.presence import check_targets, no_brokers
from odradek.cli.replicas import directories
from odradek.cli.replicas import reassignment_throttles as throttles
from odradek.cli.replicas.reassignment_files import (
    CURRENT,
    PROPOSED,
    Reassignment,
    names,
    read_reassignment,
    read_topics,
    to_json,
)
from odradek.cli.replicas.reassignments import Watch, current_replicas, settled_replicas, submit, wait_until_done
from odradek.cli.replicas.sizes import largest_sizes
from odradek.cli.terminal.option_types import Bytes
from odradek.cli.terminal.output import FORMS, line, note, say, warn
from odradek.cli.terminal.progress import ByteProgress
from odradek.client.errors import CommandError
from odradek.client.placement.balance import Placement, PlanError
from odradek.client.placement.fitted_plan import fitted_plan, targets_of
from odradek.client.placement.machines import ask_machines, brokers_for_plan
from odradek.client.placement.replicas import Ongoing, Replicas, ongoing, visible_placements
from odradek.client.placement.replicas import placements as read_placements
from odradek.client.placement.space import copies_of, read_space, shortage
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock
from odradek.timer.polling import wait_until

STALLED_MS = 600_000
DIRECTORIES_MS = 3_600_000

throttle_option = click.option(
    "--throttle",
    type=Bytes(1),
    help="Limit each broker's replication traffic for the move, in bytes per second.",
)
ignore_space_option = click.option(
    "--ignore-space", is_flag=True, help="Do not check the free space. A full disk stops moves and producers."
)
preserve_option = click.option(
    "--preserve-throttles", is_flag=True, help="Do not remove the replication throttles from brokers and topics."
)


@click.group("reassign")
def command() -> None:
    """Move replicas between brokers: generate a plan, execute it, verify it until it is done."""


@command.command("generate")
@servers_option
@click.option(
    "--topics-to-move-json-file",
    "topics_file",
    metavar="FILE",
    help='Read the topics to move from a JSON file: {"topics": [{"topic": "t"}]}',
)
@click.option("--topic", "topics", multiple=True, help="Topic to move; repeatable.")
@click.option("--all", "all_topics", is_flag=True, help="Include all topics in the plan.")
@click.option(
    "--broker-list", metavar="0,1,2", help="Ids of the brokers that may hold replicas. Default: all live brokers."
)
@click.option("--disable-rack-aware", is_flag=True, help="Ignore racks when placing replicas.")
@click.option(
    "--output", type=click.Path(dir_okay=False), help="Also write the plan to this file, for `reassign execute`."
)
@ignore_space_option
def generate(
    bootstrap_server: str,
    topics_file: str | None,
    topics: tuple[str, ...],
    all_topics: bool,
    broker_list: str | None,
    disable_rack_aware: bool,
    output: str | None,
    ignore_space: bool = False,
) -> None:
    """Generate a plan that spreads data and leaders evenly over the listed brokers and empties the others.

    The replicas of a partition are spread over as many machines and racks as possible. The plan moves as little data as
    it can, and contains only partitions that change. Moves that do not fit the disks together are left out and named,
    and the exit code is then 1.
    """
    if sum([topics_file is not None, bool(topics), all_topics]) != 1:
        raise CommandError("specify exactly one of --topics-to-move-json-file, --topic and --all", exit_code=2)
    wanted = list(topics) if topics_file is None else read_topics(topics_file)
    allowed = None if broker_list is None else _broker_ids(broker_list)
    with cluster(bootstrap_server) as client:
        for name in wanted:
            client.topic(name)  # fails for one that is not there
        metadata, running, current = visible_placements(client, None if all_topics else wanted, warn)
        sizes = largest_sizes(client)
        space = None if ignore_space else read_space(client, running)
        live = brokers_for_plan(client, metadata)
    missing = (allowed or set()) - metadata.brokers.keys()
    if missing:
        raise CommandError(f"--broker-list names brokers that are not running: {', '.join(map(str, sorted(missing)))}")
    brokers = [
        replace(each, rack=None) if disable_rack_aware else each
        for each in live
        if allowed is None or each.id in allowed
    ]
    placements = [Placement(*tp, list(replicas), sizes.get(tp, 0)) for tp, replicas in sorted(current.items())]
    try:
        plan, doubts, short = fitted = fitted_plan(brokers, placements, space)
    except PlanError as error:
        raise CommandError(str(error)) from None
    for doubt in doubts:
        warn(doubt)
    proposed, text = targets_of(plan), json.dumps(plan.to_json(), separators=(",", ":"))
    if output is not None:
        try:
            with open(output, "w", encoding="utf-8") as file:
                file.write(text + "\n")
        except OSError as error:
            raise CommandError(f"--output {output!r} cannot be written: {error.strerror}") from None
    click.echo(CURRENT)
    click.echo(to_json({tp: current[tp] for tp in proposed}))
    click.echo(f"\n{PROPOSED}")
    click.echo(text)
    if proposed:
        note(f"The plan changes {counted(len(proposed), 'partition')} and copies {decimal(plan.bytes_moved)}.")
    elif not short:
        note("Nothing to move: replicas and leaders are already balanced.")
    if moving := running.keys() & current.keys():
        warn(f"reassignments are in progress for {names(moving)}; the plan starts from their targets")
    if output in FORMS:
        note(f"Wrote the plan to a file named {output!r}: in this command, --output is a file, not a format.")
    elif output is not None:
        note(f"Wrote the plan to {output}.")
    if short:
        raise CommandError(fitted.refusal)


@command.command("execute")
@click.argument("file")
@bootstrap_option
@throttle_option
@click.option(
    "--replica-alter-log-dirs-throttle",
    "log_dirs_throttle",
    type=Bytes(1),
    help="Limit the copying between a broker's log directories, in bytes per second.",
)
@click.option(
    "--additional", is_flag=True, help="Start even if other reassignments are in progress, or change their throttle."
)
@click.option(
    "--wait",
    "wait_for_end",
    is_flag=True,
    help="Show progress until the reassignments complete, then remove the throttles.",
)
def execute(
    file: str,
    bootstrap_server: str,
    throttle: int | None,
    log_dirs_throttle: int | None,
    additional: bool,
    wait_for_end: bool,
) -> None:
    """Start the reassignments of FILE. Replicas go to the log directories that it names for them.

    The command warns if the moves may fill a disk or put replicas of a partition on one machine, but still starts them.
    """
    plan = _plan(file)
    wanted = {tp: list(each.replicas) for tp, each in plan.items()}
    chosen = directories.wanted_directories(plan)
    with cluster(bootstrap_server) as client:
        _, running, targets = read_placements(client, sorted({tp.topic for tp in wanted}))
        if running and not additional:
            raise CommandError(
                f"reassignments are in progress for {names(running)}; wait, or use --additional to add to them or "
                "replace their targets"
            )
        current = current_replicas(client, wanted)
        check_targets(client, _brokers(wanted))
        warn_of_space(client, wanted, current, running, chosen)
        _warn_of_machines(client, wanted)
        before = to_json({tp: targets.get(tp, current[tp]) for tp in wanted})
        say(f"{CURRENT} (save it to roll back):\n\n{before}\n", before=json.loads(before))
        if log_dirs_throttle is not None:
            if not chosen:
                raise CommandError(
                    f"{file} has no moves between log directories; omit --replica-alter-log-dirs-throttle", exit_code=2
                )
            throttles.limit_log_dirs(client, {replica.broker for replica in chosen}, log_dirs_throttle)
        directories.move(client, chosen, [replica for replica in chosen if replica.broker in current[replica.tp]])
        start(client, wanted, current, running, throttle)
        say(f"Started the reassignment of {names(wanted)}.", started=list(map(str, wanted)))
        if throttle is not None and not wait_for_end:
            line(
                f"Replication is throttled to {throttle} B/s on each broker. Run `odradek reassign verify` after "
                "the reassignment to remove the throttle."
            )
        if wait_for_end:
            moves = throttles.plan_moves(current, running, wanted)
            watch(client, {tp: move.destinations for tp, move in moves.items()}, "reassign")
            _wait_for_directories(client, chosen)
            _clear_limits(client, wanted)
            found = settled_replicas(client, wanted, SystemClock())
            for tp, target in sorted(wanted.items()):
                if found.get(tp) != target:
                    raise CommandError(f"reassignment of partition {tp} {_status(target, found.get(tp), None)}")
            say("All reassignments are complete.", completed=list(map(str, wanted)))


@command.command("verify")
@click.argument("file")
@bootstrap_option
@preserve_option
def verify(file: str, bootstrap_server: str, preserve_throttles: bool) -> None:
    """Check whether the reassignments of FILE are complete, and remove the throttles if none is in progress.

    The exit code is 1 if FILE names partitions or brokers that do not exist.
    """
    plan = _plan(file)
    wanted = {tp: list(each.replicas) for tp, each in plan.items()}
    chosen = directories.wanted_directories(plan)
    with cluster(bootstrap_server) as client:
        running = ongoing(client)
        ended = {tp: target for tp, target in wanted.items() if tp not in running}
        found = settled_replicas(client, ended, SystemClock()) if ended else {}
        line("Status of partition reassignment:")
        for tp, target in sorted(wanted.items()):
            status = _status(target, found.get(tp), running.get(tp))
            say(f"Reassignment of partition {tp} {status}.", partition=str(tp), target=target, status=status)
        there = directories.places(client, chosen)
        for replica, directory in sorted(chosen.items()):
            status = directories.status(directory, there[replica])
            say(f"Move of {replica} to {directory} {status}.", replica=str(replica), target=directory, status=status)
        moving = any(place.future is not None for place in there.values())
        if not running and not moving and not preserve_throttles:
            _clear_limits(client, wanted)
        _check_presence(client, wanted)


@command.command("cancel")
@click.argument("file")
@bootstrap_option
@preserve_option
def cancel(file: str, bootstrap_server: str, preserve_throttles: bool) -> None:
    """Cancel the reassignments of FILE that are in progress. Their partitions keep their previous replicas.

    The exit code is 1 if FILE names partitions that do not exist.
    """
    wanted = _plan(file)
    with cluster(bootstrap_server) as client:
        running = ongoing(client)
        stopped = sorted(wanted.keys() & running.keys())
        if stopped:
            submit(client, dict.fromkeys(stopped))
            say(f"Cancelled the reassignment of {names(stopped)}.", cancelled=list(map(str, stopped)))
        kept = directories.cancel(client, directories.wanted_directories(wanted))
        if kept:
            moves = list(map(str, kept))
            say(f"Cancelled the moves between log directories of {', '.join(moves)}.", cancelled_moves=moves)
        if not stopped and not kept:
            line("None of these reassignments is in progress.")
        if not preserve_throttles:
            _clear_limits(client, wanted, brokers_too=not running.keys() - wanted.keys())
        current_replicas(client, wanted)  # names those that do not exist


@command.command("list")
@bootstrap_option
def list_(bootstrap_server: str) -> None:
    """List the reassignments in progress."""
    with cluster(bootstrap_server) as client:
        running = ongoing(client)
    if not running:
        line("No reassignment is in progress.")
    for tp, each in sorted(running.items()):
        adding, removing = (",".join(map(str, ids)) or "-" for ids in (each.adding, each.removing))
        say(
            f"{tp}: replicas {','.join(map(str, each.replicas))}, adding {adding}, removing {removing}",
            partition=str(tp),
            replicas=each.replicas,
            adding=each.adding,
            removing=each.removing,
        )


def _plan(file: str) -> Reassignment:
    """What is in the file; one in which nothing has to move ends the command well."""
    plan = read_reassignment(file)
    if not plan:
        line(f"{file} moves nothing.")
        click.get_current_context().exit()
    return plan


def warn_of_space(
    client: ClusterClient,
    wanted: Replicas,
    current: Replicas,
    running: dict[TopicPartition, Ongoing],
    chosen: directories.Directories,
) -> None:
    """Warn if these moves may not fit the disks when they all run at once."""
    space, copies = read_space(client, running), copies_of(wanted, current)
    paths = {(tp, broker): os.path.normpath(path) for (tp, broker), path in chosen.items()}
    for (tp, broker), path in paths.items():
        held = [it.path for it in space.directories.get(broker, ()) if tp in it.replicas or tp in it.futures]
        if broker in current[tp] and path not in held:
            copies[tp].append(broker)
    for doubt in space.doubts(copies, paths):
        warn(doubt)
    batch = space.fit(copies, chosen=paths)
    if batch.short:
        warn(f"space is short if these moves run at once, and a full disk stops them: {shortage(batch.short)}")
    elif loose := {tp for tp, _ in space.required_paths(batch).keys() - paths.keys()}:
        warn(f'a broker may choose a disk that lacks the space for {names(loose)}, unless the plan has "log_dirs"')


def _warn_of_machines(client: ClusterClient, wanted: Replicas) -> None:
    machines = ask_machines(client, _brokers(wanted) & client.brokers().keys())
    if shared := [tp for tp, replicas in wanted.items() if machines.is_shared(replicas)]:
        warn(f"replicas of {names(shared)} will share a machine, and so fail together; see `odradek brokers list`")


def start(
    client: ClusterClient,
    wanted: dict[TopicPartition, list[int]],
    current: dict[TopicPartition, list[int]],
    running: dict[TopicPartition, Ongoing],
    throttle: int | None,
) -> None:
    """Start reassignments; with ``throttle`` these and those that go on copy at most so many bytes/s on a broker."""
    if throttle is not None:
        every = {tp: each.target for tp, each in running.items()} | wanted
        held = {tp: each.replicas for tp, each in running.items()} | current
        throttles.limit(client, throttles.plan_moves(held, running, every), throttle)
    submit(client, wanted)


def watch(
    client: ClusterClient, added: dict[TopicPartition, list[int]], what: str, guard: Callable[[], None] = lambda: None
) -> None:
    """Show progress until these reassignments are done; ``added`` are the brokers that each partition gets."""
    watching = Watch(added, largest_sizes(client))
    try:
        with ByteProgress(what, watching.total) as bar:
            wait_until_done(client, watching, SystemClock(), bar.show, stalled_ms=STALLED_MS, guard=guard)
    except KeyboardInterrupt:
        click.echo(
            "Reassignments that have started continue, with no check of the space; `odradek reassign list` shows them.",
            err=True,
        )
        raise


def _clear_limits(
    client: ClusterClient, wanted: Reassignment | dict[TopicPartition, list[int]], *, brokers_too: bool = True
) -> None:
    brokers = throttles.clear_brokers(client) if brokers_too else []
    topics = throttles.clear_topics(client, {tp.topic for tp in wanted})
    if brokers:
        say(f"Removed the throttle from brokers {', '.join(map(str, brokers))}.", unlimited_brokers=brokers)
    if topics:
        say(f"Removed the throttled replicas from topics {', '.join(topics)}.", unlimited_topics=topics)


def _status(target: list[int], replicas: list[int] | None, running: Ongoing | None) -> str:
    if running is not None:
        return (
            "is still in progress"
            if running.target == target
            else f"is in progress with a different target: {running.target}"
        )
    if replicas is None:
        return "is not possible: the partition does not exist"
    if replicas == target:
        return "is completed"
    return f"is not active, but its replicas are {replicas} and not {target}"


def _wait_for_directories(client: ClusterClient, chosen: directories.Directories) -> None:
    """Wait until every replica is in its directory. Raises CommandError when the time is over."""

    def waiting() -> list[directories.Replica]:
        there = directories.places(client, chosen)
        return sorted(replica for replica, directory in chosen.items() if there[replica].current != directory)

    if chosen and not wait_until(lambda: not waiting(), SystemClock(), DIRECTORIES_MS, 500):
        left = ", ".join(map(str, waiting()))
        raise CommandError(
            f"replicas are still moving between log directories: {left}; check them with `odradek reassign verify`"
        )


def _brokers(wanted: dict[TopicPartition, list[int]]) -> set[int]:
    return {broker for replicas in wanted.values() for broker in replicas}


def _check_presence(client: ClusterClient, wanted: dict[TopicPartition, list[int]]) -> None:
    """Check that a plan's partitions and brokers exist. Raises CommandError with all that do not."""
    problems = []
    try:
        current_replicas(client, wanted)
    except CommandError as error:
        problems.append(str(error))
    missing = no_brokers(_brokers(wanted), client.brokers())
    if missing:
        problems.append(missing)
    if problems:
        raise CommandError("; ".join(problems))


def _broker_ids(text: str) -> set[int]:
    parts = [part.strip() for part in text.split(",")]
    if not all(part.isdecimal() for part in parts):
        raise CommandError(f"--broker-list {text!r} is not a list of broker ids, such as 0,1,2", exit_code=2)
    return set(map(int, parts))
