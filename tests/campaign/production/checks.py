"""Extends the campaign's checker with content, compaction, aborted records and stored batches. Pure functions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import NamedTuple

from odradek.log.records.compression.codecs import Codec
from tests.campaign.checker import Acknowledged, Found, History, Place, check
from tests.campaign.production.plan import RECORDS_PER_TRANSACTION, TRANSACTIONAL, content, digest
from tests.support.batches import iter_batches


class Row(NamedTuple):
    """A record as a read_committed reader received it."""

    place: Place
    offset: int
    writer: str
    number: int
    key: bytes | None
    digest: str | None


def compacted_away(history: History, rows: Sequence[Row], compacted: Collection[str]) -> set[Acknowledged]:
    """Acknowledged records that are absent from a compacted topic, where a later record has the same key."""
    kept = sorted((row for row in rows if row.place[0] in compacted), key=lambda row: row.number)
    latest = {(row.place, row.key): row.number for row in kept}
    present = {(row.writer, row.number) for row in kept}
    return {
        one
        for one in history.acknowledged
        if one.place[0] in compacted
        and (one.writer, one.number) not in present
        and one.number < latest.get((one.place, content(one.writer, one.number)[0]), -1)
    }


def check_records(
    history: History, rows: Sequence[Row], consumed: Collection[Row], compacted: Collection[str]
) -> list[str]:
    """All violations. `rows`: the final read; `consumed`: what the groups received during the run."""
    final: dict[Place, list[Found]] = defaultdict(list)
    legs = []
    for row in sorted(rows, key=lambda row: row.offset):
        final[row.place].append(Found(row.offset, row.writer, row.number))
        transaction, index = divmod(row.number, RECORDS_PER_TRANSACTION)
        if row.writer == TRANSACTIONAL and row.place[0] not in compacted:
            legs.append((transaction, 1 if index else -1))
    stored = {(row.place, row.offset): row for row in rows}
    delivered: dict[Place, set[int]] = defaultdict(set, {place: set() for place in final})
    for row in consumed:
        if row.place[0] not in compacted or (row.place, row.offset) in stored:
            delivered[row.place].add(row.offset)
    removed = compacted_away(history, rows, compacted)
    required = [one for one in history.acknowledged if one not in removed]
    problems = check(replace(history, acknowledged=required, delivered=delivered, legs=legs), final)

    visible = {transaction for transaction, _ in legs if history.transfers.get(transaction) != "aborted"}
    for row in {*rows, *consumed}:
        key, value = content(row.writer, row.number)
        if (row.key, row.digest) != (key, digest(value)):
            problems.append(f"changed: {row}")
        elif (other := stored.get((row.place, row.offset), row))[:4] != row[:4]:
            problems.append(f"replaced: {row} by {other}")
        if row.writer == TRANSACTIONAL and row.number // RECORDS_PER_TRANSACTION not in visible:
            problems.append(f"uncommitted: {row} is visible")
    return problems


def check_stored(place: Place, compression_type: str, replicas: Sequence[bytes]) -> list[str]:
    """The replicas of an uncompacted partition are identical and use the topic's codec."""
    if len(set(replicas)) != 1:
        return [f"diverged: replicas of {place} differ; sizes {[len(each) for each in replicas]}"]
    if compression_type == "producer":
        return []
    expected = Codec.NONE if compression_type == "uncompressed" else Codec[compression_type.upper()]
    found = {batch.codec for batch in iter_batches(replicas[0]) if not batch.is_control}
    return [] if found == {expected} else [f"not recompressed: {place} has codecs {found}, not {compression_type}"]
