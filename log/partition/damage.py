"""Changes of a log's missing ranges (`missing.py`), and the record of those that are damage.

| To | Use |
|---|---|
| List the damage | `damage_of(log)`; `log.losses.damage` is empty for a healthy log, and needs no lock |
| Report what is known to be damaged | `report_damage(log, Damage(...))` |
| Have the scrub check a segment at once | `suspect(log, offset)`, which does not block |
| Check a segment now, and record or clear its damage | `integrity.scrubbing.scrub_segment(log, base_offset)` |
| Check a segment and change nothing | `integrity.scrubbing.inspect_segment(log, base_offset)` |
| Be told of a change | Append to `log.env.damage_listeners`, which get the partition. Loading announces nothing |

Both checks return a `SegmentCheck`, with the damage and the intact byte ranges. Only records count as
damage: files that are derived from them are rebuilt on the spot. A check closes a damaged active segment, and a lost
segment is replaced by an empty one, so damage lies in a closed segment that is in the log.

To repair a segment, swap it with `cleaner.swap.replace_segments` and call `scrub_segment`. That builds its indexes,
seals it and clears the record, so offsets that the new segment lacks are given up.
Cuts of the log drop the damage that they remove. Until then, reads of the offsets raise `CorruptRecordError`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from odradek.log.files.damage_file import FILE_IS_GONE, Damage, write_damage
from odradek.log.files.seals import sync_seals
from odradek.log.partition.missing import Missing, MissingRanges
from odradek.log.partition.partition_log import PartitionLog

logger = logging.getLogger("log.partition.damage")


def damage_of(log: PartitionLog) -> list[Damage]:
    """The log's damage in the order of offsets, without what lies below the start of the local log."""
    return [each for each in log.losses.damage if each.last_offset >= log.local_log_start_offset]


def stored_from(log: PartitionLog) -> int:
    """The recorded start, or the offset after the first segments if their files are gone."""
    segments, start = log.local.segments, log.recorded_start
    gone = {each.segment: each.last_offset + 1 for each in log.losses.damage if each.reason == FILE_IS_GONE}
    for segment in segments.from_floor(start):
        if segment.base_offset in gone:
            start = gone[segment.base_offset]
        elif segment.size:
            break
    return max(start, log.recorded_start, segments.first_base_offset or 0)


def suspect(log: PartitionLog, offset: int | None = None) -> None:
    """Ask for a check of the segment that holds `offset`, or of all. May be called under any lock."""
    log.env.on_suspicion(log.topic_partition, offset)


def report_damage(log: PartitionLog, damage: Damage) -> None:
    """Record damage durably, in place of entries that it overlaps. Raises `StorageError`."""
    first, last = damage.first_offset, damage.last_offset
    change_damage(log, lambda known: [damage, *(d for d in known if d.last_offset < first or d.first_offset > last)])


def change_gaps(log: PartitionLog, change: Callable[[MissingRanges], Iterable[Missing]]) -> None:
    """Replace the log's missing ranges by what `change` makes of them. It is for every cause but damage."""
    with log.files_lock:
        log.losses.missing = MissingRanges(change(log.losses.missing))


def drop_missing_from(log: PartitionLog, offset: int) -> None:
    """Forget the gaps and the damage from `offset` on, after the log was cut there."""
    if log.losses.missing:
        change_gaps(log, lambda known: (each for each in known if each.damage or each.offsets.start < offset))
        change_damage(
            log,
            lambda known: [
                each._replace(last_offset=min(each.last_offset, offset - 1))
                for each in known
                if each.first_offset < offset
            ],
        )


def change_damage(
    log: PartitionLog, change: Callable[[list[Damage]], Iterable[Damage]], *, announces: bool = True
) -> None:
    """Replace the record by what `change` makes of it. The listeners are called later, without locks."""
    with log.access.io("recording damage"), log.files_lock:
        before, known = log.losses.damage, damage_of(log)
        after = tuple(sorted(change(known)))
        if after == before or log.offline:
            return
        log.losses.damage = after
        if after:  # a start checks these segments again, and may see the damage only by their seals
            sync_seals(log.directory, sorted({each.segment for each in after}))
        write_damage(log.directory, after)
    for each in after:
        if not _overlaps(each, known):
            logger.error("%s: found damage at %s", log.topic_partition, each)
            log.env.damage_found.mark()
    for each in known:
        if not _overlaps(each, after):
            logger.info("%s: no longer damaged: %s", log.topic_partition, each)
            log.env.damage_repaired.mark()

    if announces:
        announce(log)


def announce(log: PartitionLog) -> None:
    """Have the listeners told that the log needs attention."""

    def tell() -> None:
        for listener in log.env.damage_listeners:
            listener(log.topic_partition)

    log.env.scheduler.schedule_once("announce-damage", tell)


def _overlaps(damage: Damage, others: Iterable[Damage]) -> bool:
    return any(each.first_offset <= damage.last_offset and damage.first_offset <= each.last_offset for each in others)
