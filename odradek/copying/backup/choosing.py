"""Chooses the run for a restore that names none. It stops where the last run may not be the one that is meant."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import RunEntry, read_run, readable_runs
from odradek.copying.backup.keeping import HOLD_DAYS
from odradek.copying.backup.losses import continues, find_losses
from odradek.copying.backup.runs import SavedRun
from odradek.copying.selection import Selection
from odradek.log.remote.store.interface import Store
from odradek.reporting.plurals import first_few

_RUNS_OF_OTHERS = 20
"""How many runs of other clusters a new cluster is compared with."""
_RECENT_MS = HOLD_DAYS * 86_400_000


def choose_run(store: Store, runs: Sequence[RunEntry], selection: Selection, until_ms: int | None) -> RunEntry:
    """Return the last run, or the first after `until_ms` that has the selection. Raises CommandError, `StoreError`."""
    chosen = runs[-1]
    if until_ms is not None:
        later = [each for each in runs if each.created_ms >= until_ms and each.cluster_id == chosen.cluster_id]
        chosen = next((it for it, run in readable_runs(store, later) if _has_all(it, run, selection, chosen)), chosen)
    earlier = [each for each in reversed(runs) if each.number < chosen.number]
    if selection.is_partial:
        doubt = _about_topics(store, chosen, earlier, selection, until_ms)
    else:
        doubt = _about_the_cluster(store, chosen, earlier, selection)
    if doubt is not None:
        other, reason = doubt
        choices = " or ".join(f"--run {each.number} ({each.time})" for each in (other, chosen))
        raise CommandError(f"{reason}; choose {choices}, and see `odradek backup list` for all runs")
    return chosen


def was_restored(store: Store, runs: Sequence[RunEntry], entry: RunEntry, run: SavedRun) -> bool:
    """Return whether a run has all topics of one of the `runs` of another cluster. Raises `StoreError`."""
    if any(each.is_restored for each in runs if each.cluster_id == entry.cluster_id):
        return True
    is_recorded, selection = entry.selection is not None, entry.selection or Selection()
    if is_recorded and not any(each.history for each in run.topics.values()):
        return False

    def has(name: str, earlier: SavedRun) -> bool:
        if (topic := run.topics.get(name)) is None or is_recorded:
            return topic is not None and continues(topic, earlier.topics[name])
        return all(
            now.end >= then.end for now, then in zip(topic.partitions, earlier.topics[name].partitions, strict=False)
        )

    others = [each for each in runs if each.cluster_id != entry.cluster_id and each.only is None][-_RUNS_OF_OTHERS:]
    for _, earlier in readable_runs(store, reversed(others)):
        names = [name for name, each in earlier.topics.items() if each.size and name in selection]
        if names and all(has(name, earlier) for name in names):
            return True
    return False


def _has_all(entry: RunEntry, run: SavedRun, selection: Selection, last: RunEntry) -> bool:
    if selection.is_partial:
        return selection.among(run.topics) <= run.topics.keys() and not selection.idle_patterns(run.topics)
    return entry.selection == last.selection and not entry.failures and entry.only is None


def _about_topics(
    store: Store, chosen: RunEntry, earlier: Iterable[RunEntry], selection: Selection, until_ms: int | None
) -> tuple[RunEntry, str] | None:
    """Return an earlier run that has more of a named topic, and what has happened since."""
    if until_ms is not None:  # what happened before the run before that time is part of the past that is restored
        earlier = list(earlier)
        before = next((each.number for each in earlier if each.created_ms < until_ms), 0)
        earlier = [each for each in earlier if each.number >= before]
    has = read_run(store, chosen).topics.keys()
    runs = (
        (entry, replace(run, topics={name: it for name, it in run.topics.items() if name in selection}, subjects=None))
        for entry, run in readable_runs(store, [chosen, *earlier])
    )
    for entry, name, what in find_losses(runs, has):
        if name in has:
            return entry, f"topic {name} {what} since run {entry.number}"
        return entry, f"run {chosen.number} has no topic {name}, but run {entry.number} has"
    return None


def _about_the_cluster(
    store: Store, chosen: RunEntry, earlier: Sequence[RunEntry], selection: Selection
) -> tuple[RunEntry, str] | None:
    """Return an earlier run that may be more of the cluster than the chosen one, and why."""
    run, complete = read_run(store, chosen), [each for each in earlier if each.only is None]
    others = [each for each in complete if each.cluster_id != chosen.cluster_id]
    if others and not (chosen.is_restored or was_restored(store, complete[::-1], chosen, run)):
        lost = others[0]
        return lost, f"run {chosen.number} is of another cluster than run {lost.number}, which was not restored to it"
    if full := _before_a_new_start(store, chosen, run, earlier):
        return full, f"run {chosen.number} has no records of the topics that run {full.number} has"
    own = [each for each in reversed(complete) if each.cluster_id == chosen.cluster_id]
    if chosen.selection is not None:  # the last of each other selection stands for it
        own = list({each.selection: each for each in own if each.selection != chosen.selection}.values())
    for entry, other in readable_runs(store, sorted(own, key=lambda each: -each.number)):
        left_out = other.contents - run.contents - chosen.failures.keys()
        if names := sorted(name for name in left_out if name in selection and name not in (chosen.selection or ())):
            return entry, f"run {chosen.number} lacks {first_few(names)}, which run {entry.number} has"
    return None


def _before_a_new_start(store: Store, chosen: RunEntry, run: SavedRun, earlier: Iterable[RunEntry]) -> RunEntry | None:
    """Return a much larger run of which the chosen one continues nothing, as on a replacement with the same id."""
    larger = (each for each in earlier if each.size > 2 * chosen.size and chosen.selection in (each.selection, None))
    recent = (each for each in larger if not chosen.size or chosen.created_ms - each.created_ms < _RECENT_MS)
    for entry, other in readable_runs(store, (replace(each, only=None) for each in recent)):
        pairs = ((run.topics.get(name), each) for name, each in other.topics.items() if each.size)
        if not any(now and now.size and continues(now, then) for now, then in pairs):
            return entry
    return None
