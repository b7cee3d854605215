"""Group offsets in the CSV format of `kafka-consumer-groups --reset-offsets` (`--export` and `--from-file`).

A row is `topic,partition,offset` for one group, or `group,topic,partition,offset`. Kafka's tool writes no header.
"""

from __future__ import annotations

import csv
import io
import re
import sys
from collections.abc import Iterator, Mapping

from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.text_files import TextError, decode, read_text

Offsets = dict[TopicPartition, int]

_COLUMNS = ["group", "topic", "partition", "offset"]
_FORMS = "TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET"
_QUOTED = r'"(?:[^"]|"")*"'


def to_csv(groups: Mapping[str, Offsets], *, with_group: bool) -> str:
    """The text of a file."""
    return "".join(
        f"{f'{_field(group)},' if with_group else ''}{_field(partition.topic)},{partition.partition},{offset}\n"
        for group, offsets in groups.items()
        for partition, offset in offsets.items()
    )


def _field(name: str) -> str:
    """Quotes more than the csv module does, so that spaces around a name survive."""
    return name if re.fullmatch(r"[A-Za-z0-9._-]+", name) else '"' + name.replace('"', '""') + '"'


def source_name(path: str) -> str:
    """The name of a `--from-file` argument in messages."""
    return "standard input" if path == "-" else path


def read_csv(path: str) -> dict[str | None, Offsets]:
    """Offsets by group; a file of three columns has the one group None. `-` is standard input. Raises CommandError."""
    try:
        return _parse(decode(sys.stdin.buffer.read()) if path == "-" else read_text(path))
    except OSError as error:
        raise CommandError(f"--from-file {path!r} cannot be read: {error.strerror}", exit_code=2) from None
    except (TextError, _BadRow) as error:
        raise CommandError(f"--from-file {path}: {error}", exit_code=2) from None


class _BadRow(Exception):
    """The file is not in Kafka's format."""


def _parse(text: str) -> dict[str | None, Offsets]:
    found: dict[str | None, Offsets] = {}
    columns: list[str] = []
    for line, row in _rows(text):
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
        partition = TopicPartition(fields["topic"], _number(fields, "partition", line))
        offset = _number(fields, "offset", line)
        if found.setdefault(fields.get("group"), {}).setdefault(partition, offset) != offset:
            raise _BadRow(f"line {line} gives {partition} a second, different offset")
    if not found:
        raise _BadRow(f"no offsets found; each line must be {_FORMS}")
    return found


def _rows(text: str) -> Iterator[tuple[int, list[str]]]:
    """The rows that are not empty, with their line numbers. Spreadsheets may separate by semicolons or tabs."""
    first = re.sub(_QUOTED, "x", text).strip().partition("\n")[0]
    delimiter = next((each for each in ",;\t" if first.count(each) >= 2), ",")
    blanks = f"[^\\S\\n{delimiter}]*+"
    trimmed = re.sub(f"({_QUOTED})|{blanks}([{delimiter}\\n]){blanks}", r"\1\2", f"\n{text}\n")
    reader = csv.reader(io.StringIO(trimmed[1:]), delimiter=delimiter, strict=True)
    line = 1
    try:
        for row in reader:
            while row and not row[-1] and len(row) > 3:
                row.pop()
            if any(row):
                yield line, row
            line = reader.line_num + 1
    except csv.Error as error:
        raise _BadRow(f"line {line} is not CSV: {error}") from None


def _number(fields: Mapping[str, str], column: str, line: int) -> int:
    if not re.fullmatch("[0-9]{1,19}", fields[column].strip()):
        raise _BadRow(f"line {line}: the {column} {fields[column]!r} is not a whole number of 0 or more")
    return int(fields[column])
