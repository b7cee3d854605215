"""What an operator decides when a leader has stopped: rebuild a manifest, accept settings, displace history."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

import click

from odradek.cli.remote.verification import clusters_in
from odradek.cli.terminal.output import note, rows, warn
from odradek.client.errors import CommandError
from odradek.log.remote.intent import Intent, accept_settings, allow_displacing, changes_of, load_intent
from odradek.log.remote.manifest_format import load
from odradek.log.remote.presence import end_contest, is_contested
from odradek.log.remote.rebuilding import Rebuild, plan_rebuild
from odradek.log.remote.store import layout
from odradek.log.remote.store.interface import Conflict, Store, is_name
from odradek.log.remote.store.layout import INTENTS, Place, id_text
from odradek.platform.chance import SystemChance
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock

_ATTEMPTS = 10


def find_places(
    store: Store, topic: str, cluster_id: str | None, topic_id: str | None, partitions: Collection[int]
) -> list[Place]:
    """Those that have any object. Without a manifest and an intent, only `topic_id` finds the topic."""
    found: set[Place] = set()
    for cluster in clusters_in(store) if is_name(topic) else ():
        if cluster_id in (None, cluster):
            found |= _places_in(store, cluster, topic, topic_id)
    choices = sorted({f"--cluster-id={each.cluster_id} --topic-id={id_text(each.topic_id)}" for each in found})
    if not choices:
        advice = "`odradek remote verify` lists the ids, and --topic-id selects a topic that has lost its manifests"
        ids = (("--cluster-id", cluster_id), ("--topic-id", topic_id))
        given = " and".join(f" {option}={value}" for option, value in ids if value is not None)
        raise CommandError(f"the store {store} has no such topic {topic}{given and ' with' + given}; {advice}")
    if len(choices) > 1:
        raise CommandError(f"the store holds several topics named {topic}; add one of: {'; '.join(choices)}")
    if absent := sorted({*partitions} - {each.partition for each in found}):
        raise CommandError(f"the store has nothing of partition {absent[0]} of {topic}")
    return sorted(each for each in found if not partitions or each.partition in partitions)


def _places_in(store: Store, cluster_id: str, topic: str, topic_id: str | None) -> set[Place]:
    named = {*layout.places(store, cluster_id), *layout.places(store, cluster_id, kind=INTENTS)}
    found = {each for each in named if each.topic == topic and topic_id in (None, id_text(each.topic_id))}
    nameless = layout.topics_with_data(store, cluster_id) - {each.topic_id for each in named}
    for each in {*(place.topic_id for place in found), *(it for it in nameless if id_text(it) == topic_id)}:
        numbers = filter(str.isdecimal, store.folders(layout.data_prefix(cluster_id, each)))
        found.update(Place(cluster_id, topic, each, int(number)) for number in numbers)
    return found


def rebuild(store: Store, places: list[Place], allows_gaps: bool, dry_run: bool) -> None:
    """A partition with gaps does not keep the others from being rebuilt. Raises CommandError and StoreError."""
    table, refused = [], []
    for place in places:
        plan = plan_rebuild(store, place, SystemClock().wall_ms())
        count = max(plan.manifest.partition_count, places[-1].partition + 1)
        plan = replace(plan, manifest=replace(plan.manifest, partition_count=count))
        for gap in plan.gaps:
            warn(f"{place}: no intact segment has offsets {gap.start} to {gap.stop - 1}")
        result = "would be rebuilt" if dry_run else "rebuilt"
        if not plan.is_needed:
            result = "up to date"
        elif plan.gaps and not allows_gaps:
            result = "has gaps"
            refused.append(place)
        elif not dry_run:
            plan.write(store, SystemChance())
            if plan.recorded.intent.doubted == {}:
                note(f"{place}: the store has lost its settings; its leader will ask for `odradek remote accept`.")
        table.append([*_figures(plan), result])
    rows(["PARTITION", "END-BEFORE", "FIRST-OFFSET", "END-OFFSET", "SEGMENTS", "RESULT"], table)
    if refused:
        raise CommandError(
            f"not rebuilt because of gaps: {', '.join(map(str, refused))}; copy the objects back, or give these "
            "offsets up with --allow-gaps"
        )


def _figures(plan: Rebuild) -> list[object]:
    before, manifest = None if plan.before is None else plan.before.end_offset, plan.manifest
    return [plan.place.partition, before, manifest.log_start_offset, manifest.end_offset, len(manifest.segments)]


def accept_sole_use(store: Store, cluster_ids: Collection[str], force: bool) -> bool:
    """Ends the standstill of those clusters that have met a twin, and returns whether there were any."""
    contested = sorted(each for each in cluster_ids if is_contested(store, each))
    for each in contested:
        note(f"Cluster {each} and a copy of it may both have used this store, so neither uploads or deletes.")
        note("The one that goes on applies its own retention, and removes the topics that it has deleted.")
        _confirm("Is the other one stopped for good, or on a store of its own?", force)
        end_contest(store, each)
        note(f"The brokers of cluster {each} go on.")
    return bool(contested)


def accept(store: Store, places: list[Place], force: bool) -> None:
    """Only the settings that were shown are accepted. Raises CommandError and StoreError."""
    found = {place: load_intent(store, place) for place in places}
    doubted = {place: recorded for place, recorded in found.items() if recorded.intent.doubted is not None}
    if not doubted:
        note(f"No leader of {places[0].topic} doubts its settings; nothing was changed for the topic.")
        return
    rows(["PARTITION", "SETTINGS"], [[place.partition, changes_of(it.intent)] for place, it in doubted.items()])
    _confirm("Delete records by these settings?", force)
    for place, shown in doubted.items():
        _accept_shown(store, place, shown.intent)
    note(f"Accepted the settings of {counted(len(doubted), 'partition')}.")


def _accept_shown(store: Store, place: Place, shown: Intent) -> None:
    """The leader goes on uploading, and writes the intent for each segment."""
    for _ in range(_ATTEMPTS):
        recorded = load_intent(store, place)
        if recorded.intent.doubted != shown.doubted:
            break
        with suppress(Conflict):
            return accept_settings(store, place, recorded)
    raise CommandError(f"the settings of {place} have changed meanwhile; run the command again")


def displace(store: Store, places: list[Place], force: bool) -> None:
    """Only the divergences that were shown are decided. Raises CommandError and StoreError."""
    shown = {place: load_intent(store, place).intent.divergence for place in places}
    for place, divergence in shown.items():
        if (loaded := load(store, place)) is None:
            raise CommandError(f"{place} has no manifest; run `odradek remote rebuild` first")
        if divergence is None:
            raise CommandError(
                f"no leader has recorded that its records of {place} differ from the store's; nothing was changed. "
                "`odradek cluster health` names this command when it is needed"
            )
        held = f"offsets {loaded.manifest.log_start_offset} to {loaded.manifest.end_offset - 1}"
        note(f"{place}: the store has {held}, which differ from the leader's from offset {divergence.offset} on.")
    _confirm("Replace those that differ from the leader's records?", force)
    for place, divergence in shown.items():
        if not allow_displacing(store, place, divergence):
            raise CommandError(f"the records of {place} have changed meanwhile; run the command again")
    note("At its next attempt, the leader displaces the records from the first difference on.")
    note("`odradek remote restore --displaced` recovers them.")


def _confirm(question: str, force: bool) -> None:
    try:
        if not force:
            click.confirm(question, abort=True, err=True)
    except click.Abort:
        raise CommandError("nothing was changed; use --force to skip the confirmation", exit_code=130) from None
