"""Ends a migration: it opens the copies once the source is quiet, closed or lost, or gives a switch up.

In a switch, the source's topics are closed before the target's are opened, and are opened again only while the target's
are not. So at no step do both accept records. The functions raise CommandError, ApiError, OSError and RegistryError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from odradek.client.admin.origins import age_text, read_origins, require_filling
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Drift
from odradek.copying.copier.marks import Opening, change_origins, closing_topics, open_copies, opened_history
from odradek.copying.groups import FAILURES, positions_text, reason_of, set_positions, within
from odradek.copying.inventory.model import Inventory, TopicState
from odradek.copying.inventory.plan import Plan, Standing
from odradek.copying.inventory.reading import read_progress
from odradek.copying.inventory.topics import has_taken_over
from odradek.copying.migration.moving import Migration
from odradek.copying.migration.quiet import groups_with_members, signs_of_use
from odradek.copying.results import copy_results
from odradek.copying.selection import Selection
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import ORIGINAL, Closed, Fate, Filling, Gapped, Opened
from odradek.reporting.plurals import first_few
from odradek.timer.clock import pause

Confirmation = Callable[[list[Drift]], None]
Note = Callable[[str], None]

CLOSING_WAIT_MS = 10_000
_STALE = (
    "its copy is stale: it has the records of an earlier topic of that name, and the committed offsets of that topic"
)
_LACKS = "its copy may have values that the source has deleted, because it may have missed their tombstones"
_OF_SEVERAL = "it is one of several sources, and may still run; to open only its copies, add --topic {}"


class Outcome(NamedTuple):
    """The selected topics that are open now, and why the others are not."""

    opened: Collection[str]
    failures: dict[str, str]


def finish(migration: Migration, plan: Plan, quiet_ms: int) -> Outcome:
    """Copy the rest and open the topics, if the source stays unused for so long. Otherwise none is opened."""
    if not (names := _copy_bulk(migration, plan)):
        return _conclude(migration, plan, plan.refused | migration.copier.failures)
    before = migration.read_source()
    pause(migration.source.clock, quiet_ms)
    now = migration.read_source(is_at_rest=True)
    _require_quiet(migration, before, now, names)
    return _open(migration, _copy_rest(migration, now))


def switch(migration: Migration, plan: Plan, wait_ms: int) -> Outcome:
    """Close the source's topics, copy the rest, and open the target's: all of them, or none.

    Neither side is open in between, so all that can be is done before. `wait_ms` limits the wait for the source's open
    transactions, both before and after the closing.
    """
    source, target = migration.source, migration.transfer.client
    if plan.refused:  # otherwise `take_up` does so
        migration.note_fates(plan)
    _require_all(plan.refused)
    names = _copy_bulk(migration, plan := migration.take_up(plan, wait_ms))
    _require_all(plan.refused | migration.copier.failures)
    selected = plan.standings.keys()  # also those that an earlier `--finish` has opened
    now, copies = migration.read_source(), read_progress(target, migration.selection)
    _require_all(
        now.unread_topics | dict.fromkeys(selected - (now.topics.keys() & copies.topics.keys()), "it has gone")
    )
    _require_stopped(migration, now, names)
    active = {group.name for group in within(now.groups, names)}.intersection(copies.active_groups)
    if active and not plan.request.allow_risky:
        raise CommandError(f"no topic was opened, because group {min(active)} has members on the target")
    if held := copy_results(source, migration.copier, now, wait_ms, migration.transfer.audience.note):
        reason = first_few(held, separator="; ")
        raise CommandError(f"closing the topics was given up after {wait_ms} ms, and none was closed, since {reason}")
    migration.copy_records(names, closing=True)
    _require_all(migration.copier.failures)
    migration.bring_positions(migration.compare_positions(plan, now, migration.copier.ends))
    origins = {name: now.topics[name].origin for name in selected}
    successors = {name: copies.topics[name].topic_id for name in selected}

    def taken_over() -> set[str]:
        """Another command may have opened them. It could not have if the target is away."""
        with suppress(*FAILURES):
            return {name for name, each in read_origins(target, names).items() if each.is_open}
        return set()

    with closing_topics(source, origins, successors, copies.cluster_id, wait_ms, taken_over):
        now = migration.read_source(is_at_rest=True)
        result = _copy_rest(migration, now)
        still_open = [name for name in result.admitted if not now.topics[name].origin.is_closed]
        _require_all(result.refused | result.differences | dict.fromkeys(still_open, "it has just been created"))
    outcome = _open(migration, result)
    closed = {name for name, each in read_origins(source, outcome.opened).items() if not each.is_open}
    if reopened := sorted(set(outcome.opened) - closed):  # a `--give-up` checks in the opposite order
        change_origins(source, {name: now.topics[name].origin for name in reopened})
        raise CommandError(f"{first_few(reopened)} had to be closed at the source again; repeat the command to compare")
    return outcome


def _copy_bulk(migration: Migration, plan: Plan) -> set[str]:
    """Copy what the source has now, and return the topics that have not failed."""
    migration.copy_records(plan.admitted)
    migration.note_progress()
    migration.transfer.fail(migration.copier.failures)
    return plan.admitted - migration.copier.failures.keys()


def _copy_rest(migration: Migration, now: Inventory) -> Plan:
    """Give the target all that the source has at rest, and return the last comparison."""
    transfer, copier = migration.transfer, migration.copier
    plan = migration.take_up(migration.survey(now), CLOSING_WAIT_MS)
    migration.copy_records(plan.admitted, closing=True)
    transfer.fail(copier.failures)
    transfer.bring_positions(plan.positions)
    topics = dict(plan.wanted.topics)
    for name, followed in copier.topics.items():  # retention goes on at a source that is at rest
        if len(followed.starts) == len(topics[name].starts):
            topics[name] = replace(topics[name], starts=tuple(map(max, topics[name].starts, followed.starts)))
    result = transfer.settle(replace(plan.wanted, topics=topics))
    _require_quiet(migration, now, migration.read_source(is_at_rest=True), result.admitted)
    return result


def _open(migration: Migration, result: Plan) -> Outcome:
    is_early = migration.selection.is_partial or bool(result.refused or result.differences)
    return _conclude(migration, result, migration.transfer.open(result, may_lack=False, is_early=is_early))


def _conclude(migration: Migration, plan: Plan, failures: dict[str, str]) -> Outcome:
    """Once the whole cluster has moved, note that in the topics that moved before the rest."""
    if not (failures or migration.selection.is_partial):
        origins = {name: plan.present.topics[name].origin for name in plan.topics_that_are(Standing.DONE)}
        early = {
            name: replace(it, is_early=False) for name, it in origins.items() if isinstance(it, Opened) and it.is_early
        }
        failures = change_origins(migration.transfer.client, early)
    return Outcome(plan.standings.keys() - failures.keys(), failures)


def _require_all(failures: dict[str, str]) -> None:
    if failures:
        listed = first_few((f"topic {name}: {reason}" for name, reason in sorted(failures.items())), separator="; ")
        raise CommandError(f"no topic was opened, because a switch takes all selected topics or none: {listed}")


def _require_quiet(migration: Migration, before: Inventory, now: Inventory, names: Collection[str]) -> None:
    signs = signs_of_use(migration.source, before, now, names)
    signs += [f"cannot read {each}" for each in now.unread_groups if each not in before.unread_groups]
    _require_stopped(migration, now, names, signs)


def _require_stopped(migration: Migration, now: Inventory, names: Collection[str], signs: Collection[str] = ()) -> None:
    """Raise for these signs of use, and for the members of the source's groups unless the user accepts those."""
    active, transfer = groups_with_members(migration.source, now, names), migration.transfer
    if transfer.request.allow_risky:
        positions = {group.name: own for group, own in within(now.groups, names).items()}
        for name in active:
            text = positions_text(positions.get(name, {})) or "none"
            transfer.audience.warn(f"group {name} has members at the source, and moves with these offsets: {text}")
    else:
        signs = [*signs, *(f"group {name} has members" for name in active)]
    if signs:
        raise CommandError(
            f"no topic was opened, because the source is not quiet: {first_few(signs, separator='; ')}. Stop the "
            "applications of these topics, and run the command again"
        )


def open_without_source(
    target: ClusterClient, selection: Selection, gap: int, ask: Confirmation, note: Note
) -> Outcome:
    """Open the selected topics that are being filled, as they are. New records begin `gap` offsets after their ends."""
    require_filling(target)
    found = read_progress(target, selection)
    failures = found.unread_topics | dict.fromkeys(selection.idle_patterns(found.names), "no topic begins like this")
    filling = {name: it.origin for name, it in found.topics.items() if isinstance(it.origin, Filling)}
    for name, origin in filling.items():
        note(f"The copy of topic {name} is {age_text(origin, found.taken_ms)}.")
    _confirm_sources({name: it for name, it in filling.items() if name not in selection.named}, ask)
    risks = {name: _LACKS for name, origin in filling.items() if origin.may_lack}
    if risks := risks | {name: _STALE for name, origin in filling.items() if origin.fate is Fate.RECREATED}:
        try:
            ask([Drift("topic", name, "producers", "refused", "accepted", risk) for name, risk in risks.items()])
        except CommandError:
            failures |= {name: f"{it}; delete the copy, or open it with --allow-risky" for name, it in risks.items()}
    openings = {
        name: Opening(_as_it_is(each, each.origin, gap, selection.is_partial), each.written)
        for name, each in found.topics.items()
        if isinstance(each.origin, Filling | Gapped) and name not in failures
    }
    for name, topic in found.topics.items():
        if topic.origin.is_closed:
            failures[name] = "it is closed, and its successor may be open; `--give-up --without-target` opens it"
        elif name in selection.named and topic.origin == ORIGINAL:
            failures[name] = "the target has no copy of it"
    failures |= open_copies(target, openings, lambda gapped: _pass_gaps(target, found, gapped, note))
    copies = {name for name, each in found.topics.items() if each.origin.is_filling or each.origin.opened}
    if not copies and not failures:
        raise CommandError("the target has no copy of any selected topic")
    return Outcome(copies - failures.keys(), failures)


def _confirm_sources(copies: Mapping[str, Filling], ask: Confirmation) -> None:
    """Ask before opening the copies of several clusters, of which only one may be lost."""
    if len(peers := sorted({each.peer for each in copies.values()} - {""})) > 1:
        names = {peer: ",".join(name for name, each in copies.items() if each.peer == peer) for peer in peers}
        ask([Drift("cluster", it, "its copies", "filling", "open", _OF_SEVERAL.format(names[it])) for it in peers])


def _pass_gaps(target: ClusterClient, found: Inventory, gapped: Mapping[str, Opened], note: Note) -> None:
    """Move the groups that have read all of a copy to where its new records will begin."""
    for group, held in within(found.groups, gapped).items():
        level = {at: text for at, (offset, text) in held.items() if offset >= found.topics[at[0]].written[at[1]]}
        try:
            if moved := {at: (gapped[at[0]].new_starts[at[1]], text) for at, text in level.items()}:
                set_positions(target, group, moved, is_reset=True)
        except FAILURES as error:
            note(f"Group {group.name} stays before the gap: {reason_of(error)}.")


def _as_it_is(topic: TopicState, origin: Filling | Gapped, gap: int, is_early: bool) -> Opened:
    """An opening that was interrupted keeps the gap that it has recorded."""
    if isinstance(origin, Gapped):
        return replace(origin.planned, may_lack=True, is_early=is_early)
    return Opened(
        origin.topic_id,
        topic.reached,
        complete_ms=origin.complete_ms,
        may_lack=True,
        new_starts=tuple(end + gap for end in topic.reached) if gap else (),
        earlier=opened_history(origin, topic.topic_id, topic.reached),
        is_early=is_early,
    )


def give_up(source: ClusterClient, target: ClusterClient | None, selection: Selection, ask: Confirmation) -> Outcome:
    """Open the source's closed topics again. That is risky unless the target shows that it has not taken over."""
    found = read_progress(source, selection)
    closed = {name: each for name, each in found.topics.items() if each.origin.is_closed}
    filling = {name: it for name, it in found.topics.items() if it.origin.is_filling}

    def doubtful() -> list[str]:
        names = frozenset(closed | filling)
        copies = read_progress(target, Selection(names)).topics if target and names else {}
        successors = {name: it for name, it in copies.items() if found.topics[name].is_closed_for(it)}
        taken = [name for name, it in successors.items() if not it.origin.is_filling]
        if taken := sorted(taken + [name for name, it in copies.items() if has_taken_over(found.topics[name], it)]):
            raise CommandError(
                f"nothing was opened, because the target has taken over {first_few(taken)}; finish the switch with "
                "--finish --close-source, and then switch back"
            )
        waiting = {name for name, each in successors.items() if each.origin.topic_id == closed[name].topic_id}
        return sorted(closed.keys() - waiting)

    risk = "its successor may accept records too, and may have some that it lacks"
    if risky := [Drift("topic", name, "producers", "refused", "accepted", risk) for name in doubtful()]:
        ask(risky)
    before = {name: each.origin.before for name, each in closed.items() if isinstance(each.origin, Closed)}
    failures = change_origins(source, before)
    try:
        doubtful()
    except CommandError:  # a switch has been finished meanwhile
        change_origins(source, {name: each.origin for name, each in closed.items()})
        raise
    if target is None:  # a follower may have begun to fill the topics that the target had taken over
        reason = "it is being filled at the source, where `--finish --without-source` opens it"
        failures |= {name: reason for name, it in filling.items() if it.origin.known_fate is Fate.EXISTS}
    return Outcome(closed.keys() - failures.keys(), found.unread_topics | failures)
