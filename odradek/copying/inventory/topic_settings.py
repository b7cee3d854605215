"""Decides which settings the copy of a topic gets."""

from __future__ import annotations

from contextlib import suppress
from decimal import Decimal, InvalidOperation

from odradek.client.times import duration_text
from odradek.copying.inventory.plan import Plan
from odradek.copying.settings import RETENTION_BYTES, RETENTION_MS, UNLIMITED, TopicSettings, for_copy, portable

_DAY_MS = 86_400_000


def settings_to_set(plan: Plan, name: str, present: TopicSettings, replicas: int) -> dict[str, str]:
    """Return what to set on a copy that has the `present` settings, and name those that it does not get.

    In a restore, the settings of an existing topic stay, unless its retention would delete restored records.
    """
    settings, here = plan.wanted.topics[name].settings, plan.request.name_of(name)
    if not plan.request.is_move:
        settings = TopicSettings(settings.own | present.own, settings.inherited)
        settings.own.update(_retentions(plan, name, settings, present))
    wanted, reasons = for_copy(settings, present.in_effect, None, replicas, 0)
    reasons |= {key: text for key in wanted if (text := plan.findings.left_out.get(("topic", here, key)))}
    for key in sorted(reasons.keys() - present.own.keys()):
        plan.notes.append(f"topic {here}: {key}={settings.in_effect[key]} is left out, because {reasons[key]}")
    if surplus := sorted(portable(present.own).keys() - settings.in_effect.keys()):
        plan.notes.append(f"topic {here} sets {', '.join(surplus)} only on the target")
    return {key: it for key, it in wanted.items() if key not in reasons and not _is_same(present.own.get(key), it)}


def _retentions(plan: Plan, name: str, settings: TopicSettings, present: TopicSettings) -> dict[str, str]:
    """Return the retentions that keep each record which had not expired when the run was made."""
    saved, here = plan.wanted.topics[name], plan.request.name_of(name)
    found = {}
    size, saved_size = settings.retention(RETENTION_BYTES), saved.settings.retention(RETENTION_BYTES)
    if size is not None and size <= max(saved.sizes.values(), default=0) and (saved_size is None or saved_size > size):
        found[RETENTION_BYTES] = UNLIMITED if saved_size is None else str(saved_size)
    run_ms, now_ms, saved_ms = plan.wanted.taken_ms, plan.present.taken_ms, saved.settings.retention(RETENTION_MS)
    unexpired = range(max(saved.timestamps.start, 0 if saved_ms is None else run_ms - saved_ms), saved.timestamps.stop)

    def deletes(retention_ms: int | None) -> bool:
        return retention_ms is not None and bool(unexpired) and unexpired.start <= now_ms - retention_ms

    if RETENTION_MS not in settings.to_set(present.in_effect) and plan.present.capacity.defaults.counts_from_arrival:
        return found
    if saved.timestamps and not unexpired:
        plan.notes.append(
            f"the records of topic {here} had expired when the run was made, so retention will delete them"
        )
    needed = UNLIMITED if saved_ms is None else str(saved_ms)
    if saved_ms is not None and deletes(saved_ms):
        days = max(1, -((run_ms - now_ms) // _DAY_MS))
        needed = str(saved_ms + days * _DAY_MS)
    if deletes(settings.retention(RETENTION_MS)) or (deletes(saved_ms) and present.own.get(RETENTION_MS) == needed):
        found[RETENTION_MS] = needed
    for key, value in found.items():
        usual = present.own.get(key, value)
        usual = saved.settings.in_effect.get(key, UNLIMITED) if usual == value else usual
        plan.notes.append(
            f"topic {here} gets {key}={_text(key, value)}, since {_text(key, usual)} would delete restored records; to "
            f"set it back, run `odradek configs set --topic {here} {key}={usual}`"
        )
    return found


def _text(key: str, value: str) -> str:
    return (key == RETENTION_MS and duration_text(int(value))) or value


def _is_same(present: str | None, wanted: str) -> bool:
    """Brokers differ in how they print numbers, truth values and lists."""
    if present is None:
        return False
    with suppress(InvalidOperation):
        return Decimal(present) == Decimal(wanted)
    return {each.strip() for each in present.lower().split(",")} == {each.strip() for each in wanted.lower().split(",")}
