"""The file in which `odradek backup create` leaves its outcome for node_exporter's textfile collector."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import click

from odradek.cli.terminal.output import warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import RunEntry
from odradek.platform.files import umask

_FAILED, _LAST_WHOLE = "odradek_backup_failed", "odradek_backup_last_whole_run_timestamp_seconds"


class ReportingCommand(click.Command):
    """A command whose `--metrics-file` also tells of a failure of its options, such as a missing client file."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args.copy())
        except (click.ClickException, CommandError):
            lenient = click.Context(self, resilient_parsing=True, ignore_unknown_options=True)
            file = self.make_parser(lenient).parse_args(args)[0].get("metrics_file")
            with outcome_written(Path(file) if file else None):
                raise


@contextmanager
def outcome_written(file: Path | None) -> Iterator[Callable[[RunEntry], None]]:
    """Yield a function that takes the new run, and replace the file however the block ends. Raises CommandError."""
    runs: list[RunEntry] = []
    if file is None:
        yield runs.append
        return
    try:
        with Interrupts().caught():
            yield runs.append
    except BaseException:
        try:
            _write(file, runs, has_failed=True)
        except CommandError as error:  # the run's own failure matters more
            warn(str(error))
        raise
    _write(file, runs, has_failed=False)


def _write(file: Path, runs: list[RunEntry], *, has_failed: bool) -> None:
    from prometheus_client import CollectorRegistry, Gauge, write_to_textfile

    whole_s = next((each.created_ms / 1000 for each in runs if each.is_whole), None) or _last_whole_s(file)
    registry = CollectorRegistry()
    for name, meaning, value in (
        (_FAILED, "1 if the last `odradek backup create` has failed.", has_failed),
        (_LAST_WHOLE, "When the last whole run began; 0 if none is known.", whole_s),
    ):
        Gauge(name, meaning, ["backup"], registry=registry).labels(file.stem).set(value)
    try:
        with umask(0o022):  # node_exporter is another user
            write_to_textfile(str(file), registry)
    except OSError as error:
        raise CommandError(f"--metrics-file: cannot write {file}: {error.strerror}") from None


def _last_whole_s(file: Path) -> float:
    """Return the time in the file. The backup itself may be out of reach, and may have the runs of other jobs."""
    from prometheus_client.parser import text_string_to_metric_families

    with suppress(OSError, ValueError):
        families = text_string_to_metric_families(file.read_text(encoding="utf-8"))
        return next((it.value for each in families for it in each.samples if it.name == _LAST_WHOLE), 0)
    return 0
