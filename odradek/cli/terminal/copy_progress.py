"""The progress and the throttle of the commands that copy records."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import click
from rich.console import Console
from rich.filesize import decimal
from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

from odradek.cli.terminal.option_types import Bytes
from odradek.copying.copier.rounds import CopyProgress
from odradek.timer.clock import Clock

_LINE_MS = 5_000

throttle_option = click.option("--throttle", type=Bytes(1), help="Copy at most this many bytes per second.")


@contextmanager
def copy_progress(what: str, clock: Clock) -> Iterator[Callable[[CopyProgress], None]]:
    """A copier's `on_progress`. On standard error: a bar if that is a terminal, else a line every few seconds."""
    began_ms = shown_ms = clock.monotonic_ms()
    columns = TextColumn("{task.description}"), BarColumn(), TimeRemainingColumn()
    bar, is_terminal = Progress(*columns, console=Console(stderr=True), transient=True), sys.stderr.isatty()
    with ExitStack() as stack:
        task = bar.add_task(what, total=None)

        def show(progress: CopyProgress) -> None:
            nonlocal shown_ms
            if is_terminal and not bar.live.is_started:  # not earlier, or it would draw over a question
                stack.enter_context(bar)
            now_ms = clock.monotonic_ms()
            rate = decimal(progress.copied_bytes * 1000 // max(1, now_ms - began_ms))
            text = f"{what}: {decimal(progress.copied_bytes)} at {rate}/s, {progress.lag:,} offsets left"
            bar.update(
                task, description=text, completed=progress.read_offsets, total=progress.read_offsets + progress.lag
            )
            if not is_terminal and now_ms - shown_ms >= _LINE_MS:
                shown_ms = now_ms
                click.echo(text, err=True)

        yield show
