"""The rows of CSV and Parquet files as the records of ``odradek produce``."""

from __future__ import annotations

import contextlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

import click

from odradek.cli.connection.client import F
from odradek.cli.records.files import require_arrow
from odradek.cli.records.files.csv_input import BadFile, CsvInput
from odradek.cli.records.produce_input import Parsed
from odradek.cli.records.schema_options import Encoder
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.reporting.plurals import first_few

CSV_OPTIONS = ("delimiter", "header_line", "decimal_mark", "text_column")
_OPTIONS = (
    click.option("--delimiter", help="The character between CSV cells; \\t is a tab. Default: the header's."),
    click.option("--header-line", type=click.IntRange(1), metavar="N", help="Skip the lines above this CSV header."),
    click.option("--decimal-mark", type=click.Choice(["point", "comma"]), help="That of the numbers in a CSV file."),
    click.option("--text-column", multiple=True, metavar="NAME", help="Keep this CSV column as text. Repeatable."),
)


class Table(NamedTuple):
    """A file that has been checked to its end."""

    name: str
    size: int
    records: Callable[[], Iterator[tuple[int, Parsed]]]
    """Each with the number of its line or row in the file, from 1."""
    last: int
    """The number of its last record."""


def csv_options(command: F) -> F:
    """Adds the `CSV_OPTIONS`."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


@contextlib.contextmanager
def checked_tables(
    kind: str, paths: Sequence[Path], options: Mapping[str, Any], key: Encoder | None, value: Encoder | None
) -> Iterator[list[Table]]:
    """Open the files, or else standard input, and check every row. Raises CommandError."""
    inputs: Sequence[Path | None] = paths or (None,)
    with contextlib.ExitStack() as stack:
        files, tables, name = [], [], ""
        try:
            for path in inputs:
                name = "standard input" if path is None else str(path)
                files.append((name, _seekable(stack, path)))
            lasts = [0] * len(files)
            if kind == "csv":
                reader = _csv_input(options, key, value)
                for index, (name, file) in enumerate(files):  # noqa: B007 (a failure names it)
                    lasts[index] = reader.survey(file)
                if unknown := set(options["text_column"]) - reader.kinds.keys():
                    raise CommandError(f"there is no column {min(unknown)!r} among {first_few(reader.kinds, 30)}", 2)
                read = reader.records
            else:
                require_arrow("Reading Parquet")
                from odradek.cli.records.files.parquet_input import parquet_records

                read = partial(parquet_records, key_field=options["key_field"], key=key, value=value)
            for (name, file), surveyed in zip(files, lasts, strict=True):
                is_checked = surveyed and not (key or value)  # only encoding can fail after a survey
                last = surveyed if is_checked else max((number for number, _ in read(file)), default=0)
                tables.append(Table(name, file.seek(0, os.SEEK_END), partial(read, file), last))
        except BadFile as error:
            place = f"{'line' if kind == 'csv' else 'row'} {error.line} of {name}" if error.line else name
            raise CommandError(f"{place} {error}; nothing was sent") from None
        except OSError as error:
            raise CommandError(f"{name} cannot be read: {error.strerror or error}; nothing was sent") from None
        yield tables


def _seekable(stack: contextlib.ExitStack, path: Path | None) -> BinaryIO:
    """The file itself, or a temporary copy of a stream, since it is read several times."""
    source = sys.stdin.buffer if path is None else stack.enter_context(path.open("rb"))
    if path is not None and source.seekable():
        return source
    copy = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115 (the stack closes it)
    shutil.copyfileobj(source, copy)
    return copy


def _csv_input(options: Mapping[str, Any], key: Encoder | None, value: Encoder | None) -> CsvInput:
    delimiter = "\t" if options["delimiter"] == "\\t" else options["delimiter"]
    if delimiter is not None and (len(delimiter) != 1 or delimiter in '"\r\n'):
        raise CommandError("--delimiter must be one character other than a quote or a line end", exit_code=2)
    texts: dict[str, bool] = {}
    if value is not None:
        require_arrow("Reading CSV with a schema")
        from odradek.cli.records.files.parquet_input import text_fields

        texts = text_fields(value)
    texts |= dict.fromkeys(options["text_column"], True)
    return CsvInput(
        delimiter, options["header_line"], options["decimal_mark"], texts, warn, options["key_field"], key, value
    )
