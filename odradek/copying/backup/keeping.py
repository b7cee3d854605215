"""Decides what `--keep` deletes. It never takes the last copy of a topic by surprise.

| A run of this cluster, before the last whole runs of this selection | Is |
|---|---|
| Has an existing topic or schemas that those runs lack, as after another selection | Spared |
| Has schemas from before a recent loss | Spared |
| Has a topic from before a recent loss | Cut down to such topics |
| Any other | Deleted |

The runs of other clusters stay, so that an empty replacement cannot push out those of the cluster that was lost.

A run is compared with the next when that is new, and again before it is deleted. The runs in between are not read.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace

from odradek.client.times import time_text
from odradek.copying.backup.catalog import RunEntry, described_runs, readable_runs
from odradek.copying.backup.losses import find_losses
from odradek.copying.backup.runs import SCHEMAS, SavedRun
from odradek.log.remote.store.interface import Store
from odradek.reporting.plurals import first_few

HOLD_DAYS = 14


@dataclass
class Keeping:
    """The entries that stay, the numbers of the runs that go, and what to tell the user."""

    runs: list[RunEntry] = field(default_factory=list)
    deleted: list[int] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def decide(
    store: Store, runs: Collection[RunEntry], count: int, existing: Collection[str], hold_ms: int, now_ms: int
) -> Keeping:
    """Keep `count` whole runs like the last of the `runs`, whose cluster has the `existing` topics.

    A lost topic stays for `hold_ms`. Raises `StoreError`.
    """
    last = max(runs, key=lambda each: each.number)
    own = sorted((each for each in runs if each.cluster_id == last.cluster_id), key=lambda each: -each.number)
    kept = [it.number for it in described_runs(store, own) if it.is_whole and it.selection == last.selection][:count]
    middle = [each for each in own if kept[-1] <= each.number < kept[1]] if len(kept) > 2 else []
    # The runs before the kept ones are compared with these, which are the oldest of each selection.
    oldest = {each.selection: each.number for each in middle if each.is_whole}.values()
    between = {each.number for each in middle}.difference(oldest)
    sizes: dict[int, dict[str, int]] = {}

    def described() -> Iterator[tuple[RunEntry, SavedRun]]:
        for entry, run in readable_runs(store, (each for each in own if each.number not in between)):
            sizes[entry.number] = dict.fromkeys(run.contents, 0) | {name: it.size for name, it in run.topics.items()}
            yield entry, run

    result, losses = Keeping(), {each.number: dict(each.losses) for each in own}
    for entry, name, what in find_losses(described(), existing):
        if name not in entry.losses and not (between and entry.number in oldest):  # its next run may be unread
            losses[entry.number][name] = now_ms
            until = f"at least until {time_text(now_ms + hold_ms)}"
            if hold_ms:
                subject = "The schema registry" if name == SCHEMAS else f"Topic {name}"
                result.notes.append(f"{subject} {what}. Run {entry.number} keeps its earlier records {until}.")
    kept = [number for number in kept if number in sizes or number in between]
    covered = {name for number in kept for name in sizes.get(number, ())}
    for entry in sorted(runs, key=lambda each: each.number):
        entry = replace(entry, losses=losses.get(entry.number, entry.losses))
        topics = sizes.get(entry.number, {})
        if entry.cluster_id != last.cluster_id or len(kept) < count or entry.number >= kept[-1]:
            result.runs.append(entry)
        elif only_here := sorted((topics.keys() - covered) & {*existing}):
            result.runs.append(entry)
            result.notes.append(f"Run {entry.number} stays, since the kept runs lack {first_few(only_here)}.")
        elif held := sorted(name for name, at in entry.losses.items() if now_ms < at + hold_ms and name in topics):
            rest = replace(entry, only=held, topics=len(held), size=sum(topics[name] for name in held))
            result.runs.append(entry if SCHEMAS in held else rest)
        else:
            result.deleted.append(entry.number)
    return result
