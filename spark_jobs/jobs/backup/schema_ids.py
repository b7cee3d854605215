"""Finds the schema ids that records name, by the prefixes of `odradek.schemas.identity`, in hexadecimal.

Other data can start like a prefix, above all a 64-bit number. So only a registry can confirm an id, unless most keys or
most values of the topic have one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

from odradek.schemas.identity import HEAD_SIZES, HEADER_NAMES, split

MAX_SURE, MAX_DOUBTFUL = 1000, 20
"""The most ids of the keys or the values of one topic in one batch. More than `MAX_SURE` are no ids."""

Named = dict[str, dict[str, bool]]
"""By topic and prefix: whether it surely names a schema."""


class Tally(NamedTuple):
    """The keys or values with one prefix, or with none. `convincing` are those that are unlikely to be other data."""

    prefix: str | None
    records: int
    convincing: int


def number_of(prefix: str) -> int:
    """The id or GUID."""
    return split(bytes.fromhex(prefix))[0]


def named_in(records: Any) -> Named:
    """The ids in a frame of records."""
    from pyspark.sql import Window
    from pyspark.sql import functions as f

    parts = ", ".join(_part_sql(part, header) for part, header in HEADER_NAMES.items())
    counted = (
        records.selectExpr("topic", f"inline(array({parts}))")
        .where("is_present")
        .groupBy("topic", "part", "prefix")
        .agg(f.count("*").alias("records"), f.count_if("is_convincing").alias("convincing"))
    )
    rank = f.row_number().over(Window.partitionBy("topic", "part").orderBy(f.desc("records")))
    tallies: dict[tuple[str, str], list[Tally]] = {}
    for row in counted.withColumn("rank", rank).where(f"rank <= {MAX_SURE + 1}").collect():
        tallies.setdefault((row.topic, row.part), []).append(Tally(row.prefix, row.records, row.convincing))
    named: Named = {}
    for (topic, _), each in tallies.items():
        named[topic] = merged(named.get(topic, {}), likely_ids(each))
    return named


def likely_ids(tallies: Iterable[Tally]) -> dict[str, bool]:
    """The prefixes of the keys or of the values of a topic that may name schemas, and whether they surely do."""
    ordered = sorted(tallies, key=lambda each: -each.records)
    framed = {each.prefix: each.convincing for each in ordered if each.prefix and number_of(each.prefix)}
    if len(ordered) <= MAX_SURE and 2 * sum(framed.values()) >= sum(each.records for each in ordered):
        return dict.fromkeys(framed, True)
    return dict.fromkeys(list(framed)[:MAX_DOUBTFUL], False)


def merged(one: dict[str, bool], other: dict[str, bool]) -> dict[str, bool]:
    """Merge two mappings of prefixes to whether they surely name a schema. An id is sure if either says so."""
    return one | {prefix: is_sure or one.get(prefix, False) for prefix, is_sure in other.items()}


def _part_sql(part: str, header_name: str) -> str:
    header = f"try_element_at(filter(headers, each -> each.key = '{header_name}'), -1).value"
    data = f"coalesce({header}, {part})"
    prefix = " ".join(
        f"WHEN substring({data}, 1, 1) = X'{first:02x}' AND length({data}) >= {size} THEN substring({data}, 1, {size})"
        for first, size in HEAD_SIZES.items()
    )
    is_convincing = f"{header} IS NOT NULL OR (substring({part}, 1, 1) = X'00' AND length({part}) != 8)"
    return (
        f"named_struct('part', '{part}', 'is_present', {part} IS NOT NULL, 'prefix', hex(CASE {prefix} END), "
        f"'is_convincing', {is_convincing})"
    )
