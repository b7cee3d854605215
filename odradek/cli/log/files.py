"""``odradek log dump`` and ``odradek log verify``, which read log files and need no running broker."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import click

from odradek.cli.log.decoders import offsets_decoder, share_state_decoder, transaction_log_decoder
from odradek.cli.terminal.option_types import Bytes
from odradek.cli.terminal.output import is_for_people, item, line, output_option
from odradek.client.errors import CommandError
from odradek.log.errors import LogError
from odradek.log.files.names import LOG_SUFFIX
from odradek.log.tools.dump import DumpOptions, dump_file, format_item
from odradek.log.tools.unreplayed import find_unreplayed
from odradek.log.tools.verify import Severity, Verifier, is_log_directory, log_bytes
from odradek.platform import IS_WINDOWS
from odradek.platform.files import long_path, plain_path
from odradek.reporting.plurals import counted

DECODERS = {"offsets": offsets_decoder, "transactions": transaction_log_decoder, "share": share_state_decoder}


class _LogPath(click.Path):
    """Converts a path to its long form on Windows, where the folders of some topics can be reached only that way."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return super().convert(long_path(value) if IS_WINDOWS else value, param, ctx)


@click.command("dump")
@click.argument("files", nargs=-1, required=True, type=_LogPath(exists=True, dir_okay=False, path_type=Path))
@click.option("--deep-iteration", is_flag=True, help="Show the records of each batch.")
@click.option("--print-data-log", is_flag=True, help="Show keys and payloads too; implies --deep-iteration.")
@click.option(
    "--offsets-decoder", "decoder", flag_value="offsets", help="Decode the records as those of __consumer_offsets."
)
@click.option(
    "--transaction-log-decoder",
    "decoder",
    flag_value="transactions",
    help="Decode the records as those of __transaction_state.",
)
@click.option(
    "--share-group-state-decoder",
    "decoder",
    flag_value="share",
    help="Decode the records as those of __share_group_state.",
)
@click.option("--skip-record-metadata", is_flag=True, help="Show only the key and payload of each record.")
@click.option("--index-sanity-check", is_flag=True, help="Run only the index checks that a broker runs at startup.")
@click.option("--verify-index-only", is_flag=True, help="Show only the index entries that do not match the log.")
@click.option("--max-bytes", type=Bytes(0), help="Read at most this many bytes of each .log file.")
@output_option
def dump(
    files: tuple[Path, ...],
    deep_iteration: bool,
    print_data_log: bool,
    decoder: str | None,
    skip_record_metadata: bool,
    index_sanity_check: bool,
    verify_index_only: bool,
    max_bytes: int | None,
) -> None:
    """Show the content of segments, indexes, producer snapshots, checkpoints and metadata files.

    The output has the format of kafka-dump-log. The exit code is 1 if a file cannot be parsed, has a wrong checksum,
    or does not match its segment.
    """
    options = DumpOptions(
        deep=deep_iteration or print_data_log or decoder is not None,
        print_data=print_data_log or decoder is not None,
        skip_record_metadata=skip_record_metadata,
        index_sanity_check=index_sanity_check,
        verify_index_only=verify_index_only,
        max_bytes=max_bytes,
        decoder=DECODERS[decoder] if decoder is not None else None,
    )
    problems = False
    with suppress(OSError, LogError):  # the dump reports a file that cannot be read
        for found in find_unreplayed(dict.fromkeys(path.parent for path in files if path.suffix == LOG_SUFFIX)):
            click.echo(f"{plain_path(str(found.directory))} {found.message}", err=True)
    for path in files:
        line(f"Dumping {plain_path(str(path))}")
        try:
            for each in dump_file(path, options):
                problems = problems or each.kind == "problem"
                item(format_item(each), {"file": plain_path(str(path)), "kind": each.kind, **each.fields})
        except (ValueError, LogError, OSError) as error:
            problems = True
            if is_for_people():
                click.echo(f"{path}: {error}", err=True)
            else:
                item("", {"file": plain_path(str(path)), "kind": "problem", "text": str(error)})
    if problems:
        sys.exit(1)


@click.command("verify")
@click.argument("directory", type=_LogPath(exists=True, file_okay=False, path_type=Path))
@click.option("--shallow", is_flag=True, help="Check batches only, not the records in them.")
@click.option("--quiet", is_flag=True, help="Show errors only.")
@output_option
def verify(directory: Path, shallow: bool, quiet: bool) -> None:
    """Check a log directory or a partition directory without changing it.

    It finds all that a broker's scrub finds: wrong checksums, offsets, leader epochs and indexes, and lost segments.
    It also checks records, producer snapshots and checkpoints. The exit code is 0 without errors, 1 with errors, and 2
    if the directory cannot be read or holds no logs. While a broker is running on the directory, active
    segments can show false errors.
    """
    if not is_log_directory(directory):
        raise CommandError(f"{directory} is neither a log directory nor a partition directory", exit_code=2)
    counts = dict.fromkeys(Severity, 0)
    try:
        with _Progress(directory, enabled=is_for_people()) as progress:
            verifier = Verifier(deep=not shallow, progress=progress.advance)
            for finding in verifier.verify(directory):
                counts[finding.severity] += 1
                if quiet and finding.severity is not Severity.ERROR:
                    continue
                with progress.hidden():
                    item(
                        f"{finding.severity}: {finding.path}: {finding.message}",
                        {"severity": finding.severity, "path": finding.path, "message": finding.message},
                    )
    except OSError as error:
        raise CommandError(f"cannot read {error.filename or directory}: {error.strerror}", exit_code=2) from error
    totals = verifier.totals
    names = ("partitions", "segments", "batches", "records", "bytes")
    item(
        f"{counted(totals.partitions, 'partition')}, {counted(totals.segments, 'segment')}, "
        f"{counted(totals.batches, 'batch', 'batches')}, {counted(totals.records, 'record')}, "
        f"{counted(totals.bytes, 'byte')}: {counted(counts[Severity.ERROR], 'error')}, "
        f"{counted(counts[Severity.WARNING], 'warning')}, {counted(counts[Severity.NOTE], 'note')}",
        {"totals": {name: getattr(totals, name) for name in names}, **{f"{name}s": n for name, n in counts.items()}},
    )
    if counts[Severity.ERROR]:
        sys.exit(1)


class _Progress:
    """A progress bar on standard error when that is a terminal, and nothing otherwise."""

    def __init__(self, directory: Path, *, enabled: bool) -> None:
        self._directory = directory
        self._enabled = enabled and sys.stderr.isatty()

    def __enter__(self) -> _Progress:
        if self._enabled:
            from odradek.cli.terminal.progress import byte_bar

            self._bar = byte_bar()
            self._task = self._bar.add_task("verify", total=log_bytes(self._directory))
            self._bar.start()
        return self

    def __exit__(self, *exception: object) -> None:
        if self._enabled:
            self._bar.stop()

    def advance(self, size: int) -> None:
        if self._enabled:
            self._bar.advance(self._task, size)

    @contextlib.contextmanager
    def hidden(self) -> Iterator[None]:
        """What is written meanwhile stands above the bar."""
        if self._enabled:
            self._bar.stop()
        yield
        if self._enabled:
            self._bar.start()
