"""Group offsets in the CSV format of `kafka-consumer-groups --reset-offsets` (`--export` and `--from-file`).

A row is `topic,partition,offset` for one group, or `group,topic,partition,offset`. Kafka's tool writes no header.

A spreadsheet evaluates a field that begins like a formula even if it is quoted. Such a name is written after an
apostrophe, which is removed on import. A name that already has apostrophes there gets one more.
"""

from __future__ import annotations

import csv
import io
import re
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence

from odradek.cli.terminal.output import warn
from odradek.cli.terminal.spreadsheets import FORMULA
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import Target, as_partitions, new_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.inputs.text_files import TextError, decode, read_stream, read_text

Offsets = dict[TopicPartition, int]
_COLUMNS = ["group", "topic", "partition", "offset"]
_FORMS = "TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET"
_MAX_ROW = 100_000  # a group id has at most 32,767 bytes, and quoting may double them
# The repetitions are bounded because each one takes memory.
_QUOTED = f'"(?>(?:[^"]++|""){{0,{_MAX_ROW}}})"'
_ROW = re.compile(rf'\s*\n|(?>(?:{_QUOTED}|[^\n"]++|"){{1,{_MAX_ROW + 1}}})\n?')
"""Blank lines, or one row."""
_FORMULA = re.compile(f"'*+(?:{FORMULA.pattern})")


def to_csv(groups: Mapping[str, Offsets], *, with_group: bool) -> str:
    """The text of a file."""
    return "".join(
        f"{f'{_field(group)},' if with_group else ''}{_field(partition.topic)},{partition.partition},{offset}\n"
        for group, offsets in groups.items()
        for partition, offset in offsets.items()
    )


def _field(name: str) -> str:
    """Quotes more than the csv module does, so that spaces around a name survive."""
    name = f"'{name}" if _FORMULA.match(name) else name
    return name if re.fullmatch(r"[A-Za-z0-9._-]+", name) else '"' + name.replace('"', '""') + '"'


def _name(field: str) -> str:
    return field[1:] if field.startswith("'") and _FORMULA.match(field) else field


def export_warnings(groups: Mapping[str, Offsets], *, with_group: bool) -> Iterator[str]:
    """One text for each name that a tool would not read back from `to_csv` as it is."""
    topics = sorted({partition.topic for offsets in groups.values() for partition in offsets})
    for kind, name in [*(("group", each) for each in groups if with_group), *(("topic", each) for each in topics)]:
        advice = "; export this group alone, which omits its name" if kind == "group" else ""
        if "\0" in name or decode(f"x,{name}".encode()) != f"x,{name}":
            yield f"{kind} {name!r} has a control character that --from-file cannot read back{advice}"
        elif _FORMULA.match(name):
            yield (
                f"{kind} {name!r} is written after an apostrophe, so that spreadsheets do not evaluate it. --from-file "
                f"removes the apostrophe, but kafka-consumer-groups would take it as part of the name{advice}"
            )


def source_name(path: str) -> str:
    """The name of a `--from-file` argument in messages."""
    return "standard input" if path == "-" else path


def read_csv(path: str, warn: Callable[[str], None] = lambda text: None) -> dict[str | None, Offsets]:
    """Offsets by group; a file of three columns has the one group None. `-` is standard input. Raises CommandError."""
    try:
        return _parse(read_stream(sys.stdin.buffer) if path == "-" else read_text(path), warn)
    except OSError as error:
        raise CommandError(f"--from-file {path!r} cannot be read: {error.strerror}", exit_code=2) from None
    except (TextError, _BadRow) as error:
        raise CommandError(f"--from-file {path}: {error}", exit_code=2) from None


def offsets_of_file(path: str, groups: Sequence[str]) -> dict[str, Offsets]:
    """The file's offsets for these groups; without any, for all that it names. Raises CommandError."""
    found = read_csv(path, lambda text: warn(f"{source_name(path)}, {text}"))
    if None in found:
        if len(groups) != 1:
            raise CommandError(f"{source_name(path)} has no group column: specify exactly one GROUP", exit_code=2)
        return {groups[0]: found[None]}
    named = {group: offsets for group, offsets in found.items() if group is not None}
    missing = [group for group in groups if group not in named]
    if missing:
        raise CommandError(
            f"{source_name(path)} has no offsets for group {missing[0]}; it has offsets for {', '.join(named)}",
            exit_code=2,
        )
    return {group: named[group] for group in groups or named}


def within_logs(client: ClusterClient, group: str, wanted: Offsets, topics: Sequence[str]) -> Offsets:
    """The offsets, of `topics` if there are any. As in Kafka's tool, one outside its log moves to the nearest end.

    Raises CommandError for a partition that does not exist.
    """
    chosen = set(as_partitions(client, topics))
    partitions = sorted(each for each in wanted if not topics or each in chosen)
    known = {topic: client.topic(topic).partitions for topic in {each.topic for each in partitions}}
    for each in partitions:
        if each.partition not in known[each.topic]:
            raise CommandError(f"topic {each.topic} has no partition {each.partition}")
    starts, ends = (new_offsets(client, partitions, {}, Target(kind)) for kind in ("to_earliest", "to_latest"))
    found = {each: min(max(wanted[each], starts[each]), ends[each]) for each in partitions}
    for each, offset in found.items():
        if offset != wanted[each]:
            warn(f"group {group}: offset {wanted[each]} is outside the log of {each}; using {offset}")
    return found


class _BadRow(Exception):
    """The file is not in Kafka's format."""


def _parse(text: str, warn: Callable[[str], None]) -> dict[str | None, Offsets]:
    found: dict[str | None, Offsets] = {}
    columns: list[str] = []
    for line, row, source in _rows(text):
        if not columns:
            if len(row) not in (3, 4):
                raise _BadRow(f"line {line} is not {_FORMS}")
            columns = _COLUMNS[-len(row) :]
            header = [name.lower().removeprefix("new-") for name in row]
            if sorted(header) == sorted(columns):
                columns = header
                continue
        if len(row) != len(columns):
            raise _BadRow(f"line {line} has {len(row)} columns, but the first row has {len(columns)}")
        fields = dict(zip(columns, row, strict=True))
        if not fields["topic"]:
            raise _BadRow(f"line {line} has no topic")
        if fields.get("group") == "" and '""' not in source:  # as `to_csv` writes the group with the empty name
            raise _BadRow(f"line {line} has no group; fill in the group of every row")
        partition = TopicPartition(_name(fields["topic"]), _number(fields, "partition", line))
        offset = _number(fields, "offset", line)
        group = _name(fields["group"]) if "group" in fields else None
        if group not in found and group != fields.get("group"):
            warn(
                f"line {line}: the group {fields['group']} is read as {group}, as --export writes it; if the "
                "apostrophe is part of the name, as in a file from kafka-consumer-groups, add another"
            )
        if found.setdefault(group, {}).setdefault(partition, offset) != offset:
            raise _BadRow(f"line {line} gives {partition} a second, different offset")
    if not found:
        raise _BadRow(f"no offsets found; each line must be {_FORMS}")
    return found


def _rows(text: str) -> Iterator[tuple[int, list[str], str]]:
    """The rows that are not empty, with line numbers and text. Spreadsheets may separate by semicolons or tabs."""
    delimiter, line = "", 1
    for found in _ROW.finditer(text):
        piece = found[0]
        if not piece.isspace():
            if len(piece) > _MAX_ROW:
                raise _BadRow(f"line {line} is longer than {_MAX_ROW} characters")
            delimiter = delimiter or next(
                (each for each in ",;\t" if re.sub(_QUOTED, "x", piece).count(each) >= 2), ","
            )
            yield from ((line, row, piece) for row in _split(piece, delimiter, line) if any(row))
        line += piece.count("\n")


def _split(piece: str, delimiter: str, line: int) -> list[list[str]]:
    """Split CSV text into rows, without blanks around the fields and without empty columns at the end."""
    blank = f"[^\\S\\n{delimiter}]"
    trimmed = re.sub(f"({_QUOTED})|(?:(?<!{blank}){blank}++)?([{delimiter}\\n]){blank}*+", r"\1\2", f"\n{piece}\n")
    try:
        rows = list(csv.reader(io.StringIO(trimmed), delimiter=delimiter, strict=True))
    except csv.Error as error:
        raise _BadRow(f"line {line} is not CSV: {error}") from None
    for row in rows:
        while len(row) > 3 and not row[-1]:
            row.pop()
    return rows


def _number(fields: Mapping[str, str], column: str, line: int) -> int:
    if not re.fullmatch("[0-9]{1,19}", fields[column].strip()):
        raise _BadRow(f"line {line}: the {column} {fields[column][:50]!r} is not a whole number of 0 or more")
    return int(fields[column])
