"""``odradek produce TOPIC``: lines of standard input or of files become records."""

from __future__ import annotations

import contextlib
import itertools
import os
import shlex
import signal
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.records.files.csv_input import BadFile
from odradek.cli.records.files.key_field import Parse, with_key_field
from odradek.cli.records.files.tables import CSV_OPTIONS, Table, checked_tables, csv_options
from odradek.cli.records.json_values import JsonValues, check_json_lines
from odradek.cli.records.lines import Intake, TextFormat
from odradek.cli.records.produce_input import BadLine, Encode, LineReader, LongLine, encoded, parse_json
from odradek.cli.records.schema_options import Encoder, encoders, encoding_options, has_schema
from odradek.cli.records.sender import CODECS, Sender, partitioner_option
from odradek.cli.records.timestamp_check import TimestampCheck
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import is_for_people, say, warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.errors import CommandError
from odradek.client.times import timestamp_ms
from odradek.log.records.compression.codecs import codec_named
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock

_SIGNAL_CHECK_MS = 100
_TABLES = ("csv", "parquet")
_ROWS_AT_ONCE = 1000
_T = TypeVar("_T")


class _Command(click.Command):
    allow_extra_args = True

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments, and refuse words after the topic with the command line that was probably meant."""
        rest = super().parse_args(ctx, args)
        if rest and not ctx.resilient_parsing:
            line = f"odradek produce {shlex.quote(ctx.params['topic'])}"
            if all(map(os.path.isfile, rest)):
                line += "".join(f" --file {shlex.quote(each)}" for each in rest)
            else:
                line = f"echo {shlex.quote(' '.join(rest))} | {line}"
            raise CommandError(f"records come from standard input or --file, not from arguments: {line}", exit_code=2)
        return rest


@click.command("produce", cls=_Command)
@click.argument("topic")
@bootstrap_option
@click.option(
    "--file", "-f", "files", multiple=True, type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Read this file instead of standard input. Repeatable.",
)  # fmt: skip
@click.option(
    "--input", "input_format", type=click.Choice(["lines", "json", "json-values", "csv", "parquet"]),
    help="json: objects with key, value, headers, timestamp and partition, as `consume --json` prints them, or a dump "
    "of `kcat -J`. json-values: each JSON value is a record's value. Both may be indented, or in an array. "
    "csv, parquet: each row is a JSON object. Default: parquet for .parquet files, csv for .csv and .tsv files with "
    "--key-field, a schema or an option for CSV, otherwise lines.",
)  # fmt: skip
@click.option("--key-separator", help="Each line is KEY, this separator, VALUE. Empty lines are skipped.")
@click.option("--key", "-k", help="The key of every record that has none.")
@click.option(
    "--key-field", metavar="NAME", help="Take each key from this column, or this field of a JSON value (a.b)."
)
@click.option("--header", "-H", "headers", multiple=True, metavar="KEY=VALUE", help="Add to every record. Repeatable.")
@click.option(
    "--timestamp", metavar="MS|ISO8601",
    help="The timestamp of every record that has none; UTC without a zone. Default: when the line is read.",
)  # fmt: skip
@click.option("--null-marker", help="A key or value that is exactly this text is sent as null.")
@click.option("--partition", "-p", type=click.IntRange(0), help="Send every record to this partition.")
@click.option(
    "--ignore-partition", is_flag=True,
    help="With --input json, place every record by its key, whatever partition its line names.",
)  # fmt: skip
@partitioner_option
@click.option(
    "--compression",
    default="none",
    type=click.Choice(CODECS),
    show_default=True,
    help="Compression codec for the batches.",
)
@click.option(
    "--acks",
    default="all",
    type=click.Choice(["all", "1", "0"]),
    show_default=True,
    help="Wait for all in-sync replicas, for the leader (1), or only for the largest batch so far (0).",
)
@click.option(
    "--linger-ms", default=20, type=Milliseconds(0), show_default=True,
    help="How long a line from a pipe or terminal waits for others to share its batch.",
)  # fmt: skip
@csv_options
@encoding_options
def command(
    topic: str,
    bootstrap_server: str,
    key_separator: str | None,
    null_marker: str | None,
    partition: int | None,
    compression: str,
    acks: str,
    partitioner: str | None,
    files: tuple[Path, ...] = (),
    input_format: str | None = None,
    key: str | None = None,
    headers: tuple[str, ...] = (),
    timestamp: str | None = None,
    linger_ms: int = 20,
    ignore_partition: bool = False,
    **options: Any,
) -> None:
    """Send each line of standard input or of files, or each row of CSV or Parquet, to TOPIC as a record.

    A record goes to --partition, else to the partition in its JSON line, else to the one of its key. A line's
    partition does not count with --key-field, or if its partition_count differs from the topic's. Records without a
    key go to a different partition with each batch. With --acks all, a retry stores no record twice.

    The lines before a bad line or a signal are still sent. After any failure, the message says how many records were
    stored and at which line the command stopped. CSV and Parquet are checked to their end before anything is sent.
    """
    is_implied = input_format is None and key_separator is None and null_marker is None
    input_format = input_format or (_implied_format(files, options) if is_implied else "lines")
    _check(input_format, key, key_separator, null_marker, options)
    if ignore_partition and input_format != "json":
        raise CommandError("--ignore-partition requires --input json", exit_code=2)
    stamp = None if timestamp is None else timestamp_ms(timestamp, "--timestamp")
    own_headers = tuple(map(_header, headers))
    if is_implied and input_format == "lines" and not has_schema("value"):
        for path in files:
            check_json_lines(path)
    is_table, has_key_field = input_format in _TABLES, options["key_field"] is not None
    implied = ["key"] * (has_key_field or (is_table and key is not None)) + ["value"] * (has_key_field or is_table)
    encode_key, encode_value = encoders(topic, implied)  # after the checks, because it may register schemas

    def parser(of_key: Encode | None, of_value: Encode | None) -> Parse:
        if input_format == "json":
            return partial(parse_json, encode_key=of_key, encode_value=of_value)
        return TextFormat(_bytes(key_separator), _bytes(null_marker), of_key, of_value).parse

    parse = parser(encode_key, encode_value)
    if has_key_field:
        parse = with_key_field(options["key_field"], parse, parser(None, None) if encode_value else None, encode_key)
    layout = _json_layout(input_format, encode_value if key_separator is None else None)
    is_placed = partition is None and not ignore_partition and not has_key_field
    intake = Intake(_already_parsed if is_table else parse, _key(key, encode_key), own_headers, is_placed)
    feed = _Feed(intake, stamp, linger_ms, layout, "row" if input_format == "parquet" else "line")
    checked = checked_tables(input_format, files, options, encode_key, encode_value)
    sender = None
    try:
        with checked if is_table else contextlib.nullcontext(None) as tables, cluster(bootstrap_server) as client:
            required = -1 if acks == "all" else int(acks)
            sender = Sender(client, topic, partition, codec_named(compression), required)
            if partitioner is not None:
                sender.use(partitioner)
            feed.run(sender, files, TimestampCheck(client, topic), tables)
    except CommandError as error:
        if sender is None:
            raise
        raise feed.stopped(error, topic, sender) from None
    if is_for_people():
        click.echo(f"Produced {counted(sender.sent, 'record')} to {topic}.", err=True)
    else:
        say("", topic=topic, records=sender.sent)


def _implied_format(files: tuple[Path, ...], options: Mapping[str, Any]) -> str:
    """The format for a command line without --input. A CSV file alone is still sent as lines, with a warning."""
    suffixes = {each.suffix.lower() for each in files}
    if ".parquet" in suffixes:
        return "parquet"
    if not suffixes.isdisjoint((".csv", ".tsv")):
        if has_schema("value") or any(options[each] for each in ("key_field", *CSV_OPTIONS)):
            return "csv"
        warn("each line is sent as it is, even a header; add --input csv to send the rows as JSON, or --input lines")
    return "json-values" if options["key_field"] is not None and not has_schema("value") else "lines"


def _already_parsed(record: Any) -> Any:
    return record


def _check(
    input_format: str, key: str | None, separator: str | None, null_marker: str | None, options: Mapping[str, Any]
) -> None:
    if input_format != "csv" and (unused := [each for each in CSV_OPTIONS if options[each]]):
        raise CommandError(f"--{unused[0].replace('_', '-')} requires --input csv", exit_code=2)
    if options["key_field"] is not None and (key is not None or separator is not None):
        raise CommandError("--key-field cannot be combined with --key or --key-separator", exit_code=2)
    if separator == "":
        raise CommandError("--key-separator cannot be empty", exit_code=2)
    if input_format in ("json", *_TABLES) and (separator is not None or null_marker is not None):
        raise CommandError(
            f"--input {input_format} cannot be combined with --key-separator or --null-marker", exit_code=2
        )
    if input_format == "json-values" and separator is not None:
        raise CommandError("--input json-values cannot be combined with --key-separator", exit_code=2)
    if key is not None and separator is not None:
        raise CommandError("--key cannot be combined with --key-separator", exit_code=2)


class _JsonLayout(NamedTuple):
    """How to read input that must be JSON. See `JsonValues` for the first two."""

    invalid: str
    splits_arrays: bool
    tries_lines: bool = True
    """Whether lines are records until one is not, which is faster than looking for the ends of values."""


def _json_layout(input_format: str, encoder: Encoder | None) -> _JsonLayout | None:
    if input_format != "lines":
        return _JsonLayout("is not valid JSON", splits_arrays=True, tries_lines=input_format == "json")
    if encoder is None:
        return None
    return _JsonLayout("has a value that is not valid JSON", splits_arrays=not encoder.describes_arrays)


def _key(argument: str | None, encode: Encode | None) -> bytes | None:
    try:
        return None if argument is None else encoded(os.fsencode(argument), encode, "key")
    except BadLine as error:
        raise CommandError(f"--key {error}", exit_code=2) from None


def _bytes(argument: str | None) -> bytes | None:
    return None if argument is None else os.fsencode(argument)


def _header(text: str) -> tuple[str, bytes]:
    name, found, value = text.partition("=")
    if not found or not name or not name.isprintable():
        raise CommandError(f"--header {text!r} is not KEY=VALUE", exit_code=2)
    return name, os.fsencode(value)


class _Feed:
    """Passes the input to a sender. Lines are numbered through all files."""

    def __init__(
        self, intake: Intake, timestamp: int | None, linger_ms: int, layout: _JsonLayout | None, unit: str = "line"
    ) -> None:
        self._unit = unit
        self._intake = intake
        self._layout = layout
        self._values: JsonValues | None = None
        """Of the current file, once its lines are not its records."""
        self._before = 0
        """The number of the line before the current file's first."""
        self._timestamp = timestamp
        self._linger_ms = linger_ms
        self._clock = SystemClock()
        self._files: list[tuple[int, Path | str]] = []
        """Each with the number of the line before its first."""
        self._interrupts = Interrupts()
        """The first signal ends the input. A second one gives up on what is not acknowledged yet."""
        self._timestamps: TimestampCheck | None = None
        """None after its warning."""
        self._has_warned_of_returns = False

    def run(
        self,
        sender: Sender,
        files: tuple[Path, ...],
        timestamps: TimestampCheck | None = None,
        tables: list[Table] | None = None,
    ) -> None:
        """Send the files, or their `tables`. Raises CommandError after sending what precedes a bad line or a signal."""
        self._timestamps = timestamps
        if self._timestamp is not None:
            self._check_timestamp(self._clock.wall_ms(), self._timestamp, None)
        with self._interrupts.caught(), self._interrupts.deferred():
            try:
                try:
                    if tables is None:
                        self._read_all(sender, files)
                    else:
                        self._add_tables(sender, tables)
                except (BadLine, BadFile) as error:
                    sender.flush()
                    raise CommandError(f"{self._place(self._intake.number + 1)} {error}") from None
                sender.flush()
            except KeyboardInterrupt:
                self._interrupts.number = self._interrupts.number or signal.SIGINT
        if (number := self._interrupts.number) is not None:
            raise CommandError(f"received {signal.Signals(number).name}", exit_code=128 + number)

    def stopped(self, error: CommandError, topic: str, sender: Sender) -> CommandError:
        """The error, with what was stored before it."""
        number = sender.first_unsent or self._intake.number + 1
        if not is_for_people():
            say("", topic=topic, records=sender.sent, uncertain=sender.uncertain, stopped_at=self._place(number))
        return CommandError(f"{error}; {sender.outcome(self._place(number), f'{self._unit}s')}", error.exit_code)

    def _check_timestamp(self, now_ms: int, timestamp: int, number: int | None) -> bool:
        """Returns whether later ones are to be checked too."""
        if self._timestamps is not None and (doubt := self._timestamps.doubt(timestamp, now_ms)):
            self._timestamps = None
            source = "--timestamp" if number is None else f"{self._place(number)}: the timestamp"
            warn(f"{source} {timestamp} {doubt}")
        return self._timestamps is not None

    def _place(self, number: int) -> str:
        for before, path in reversed(self._files):
            if before < number:
                return f"{self._unit} {number - before} of {path}"
        return f"line {number}"

    def _add_tables(self, sender: Sender, tables: list[Table]) -> None:
        for name, size, records, last in tables:
            self._files.append((before := self._intake.number, name))
            numbered = ((before + number, record) for number, record in records())
            with _progress(Path(name), size) as show:
                while self._interrupts.number is None and (some := list(itertools.islice(numbered, _ROWS_AT_ONCE))):
                    self._add(sender, some)
                    show(size * (self._intake.number - before) // last)

    def _read_all(self, sender: Sender, files: tuple[Path, ...]) -> None:
        if not files:
            self._read(sender, LineReader(sys.stdin.buffer, is_text=self._layout is not None), lambda done: None)
        for path in files:
            if self._interrupts.number is not None:
                return
            self._files.append((self._intake.number, path))
            with contextlib.ExitStack() as stack:
                try:
                    reader = LineReader(stack.enter_context(path.open("rb")), is_text=self._layout is not None)
                    size = path.stat().st_size
                except OSError as error:
                    raise BadLine(f"cannot be read: {error.strerror}") from None
                self._read(sender, reader, stack.enter_context(_progress(path, size)))

    def _read(self, sender: Sender, reader: LineReader, show: Callable[[int], None]) -> None:
        due_ms, self._before, self._values, self._intake.has_records = None, self._intake.number, None, False
        if self._layout is not None and not self._layout.tries_lines:
            self._values = self._values_from_here(self._layout)
        while not reader.is_finished and self._interrupts.number is None:
            if due_ms is None and not (self._values is not None and self._values.has_uncut):
                reader.confirm()
            wait_ms = _SIGNAL_CHECK_MS if due_ms is None else max(0, due_ms - self._clock.monotonic_ms())
            wait_s = min(wait_ms, _SIGNAL_CHECK_MS) / 1000
            if self._values is None:
                self._add_lines(sender, reader, wait_s)
            else:
                data = _next(sender, reader.read_bytes, wait_s)
                self._add_values(sender, self._values, data, is_last=reader.is_finished)
            show(reader.bytes_read)
            sender.attend()
            if reader.is_live and due_ms is None and sender.first_unsent is not None:
                due_ms = self._clock.monotonic_ms() + self._linger_ms
            if due_ms is not None and due_ms <= self._clock.monotonic_ms():
                sender.flush()
                due_ms = None

    def _add_lines(self, sender: Sender, reader: LineReader, wait_s: float) -> None:
        """Where JSON is expected, the first line that is no record is read again as the beginning of JSON values."""
        first, found = self._intake.number + 1, []
        try:
            found = _next(sender, reader.read, wait_s)
            if reader.has_bare_returns and not self._has_warned_of_returns and self._layout is None:
                self._has_warned_of_returns = True
                warn(
                    f"{self._place(self._before + 1)} contains CR characters, which do not end a record; "
                    "if they are line ends, convert them with: tr '\\r' '\\n'"
                )
            self._add(sender, enumerate(found, first))
        except BadLine as error:
            if self._layout is None or not (found or isinstance(error, LongLine)):
                raise
            self._values = self._values_from_here(self._layout)
            data = b"\n".join([*found[self._intake.number + 1 - first :], reader.unread()])
            self._add_values(sender, self._values, data, is_last=reader.is_finished)

    def _values_from_here(self, layout: _JsonLayout) -> JsonValues:
        splits_arrays = layout.splits_arrays and not self._intake.has_records
        return JsonValues(self._intake.number + 1 - self._before, layout.invalid, splits_arrays=splits_arrays)

    def _add_values(self, sender: Sender, values: JsonValues, data: bytes, *, is_last: bool) -> None:
        texts = ((self._before + values.line, text) for text in values.cut(data, is_last=is_last))
        try:
            self._add(sender, texts)
        finally:
            self._intake.number = self._before + values.line - 1

    def _add(self, sender: Sender, texts: Iterable[tuple[int, Any]]) -> None:
        now = self._clock.wall_ms()
        check = partial(self._check_timestamp, now)
        self._intake.add(sender.batcher, texts, now if self._timestamp is None else self._timestamp, check)


def _next(sender: Sender, read: Callable[[float], _T], wait_s: float) -> _T:
    try:
        return read(wait_s)
    except OSError as error:
        raise BadLine(f"cannot be read: {error.strerror}") from None
    except CommandError:  # the encoding of a later file
        sender.flush()
        raise


@contextlib.contextmanager
def _progress(path: Path, size: int) -> Iterator[Callable[[int], None]]:
    """A bar, if standard error is a terminal."""
    if not (size and sys.stderr.isatty()):
        yield lambda done: None
        return
    from rich.markup import escape  # rich takes longer to import than a short run of this command

    from odradek.cli.terminal.progress import ByteProgress

    with ByteProgress(escape(ascii(path.name)[1:-1]), size) as bar:
        yield bar.show
