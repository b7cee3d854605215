"""Times a whole process, its start included, against one broker."""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO

from benchmarks.method.targets import ROOT, OdradekTarget, source_tree, start_zookeeper

_SETTINGS = {"log.segment.delete.delay.ms": "0", "file.delete.delay.ms": "0"}


@contextlib.contextmanager
def lone_broker() -> Iterator[tuple[OdradekTarget, Path]]:
    """A running broker that frees the disk of deleted topics at once, and a temporary directory."""
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        broker = OdradekTarget(directory, zookeeper.connect, _SETTINGS)
        stack.callback(broker.stop)
        broker.start()
        yield broker, directory


def add_tree_option(parser: argparse.ArgumentParser) -> None:
    """Add the option that `trees_of` reads."""
    text = "another source tree, whose command also runs against this checkout's broker; repeatable"
    parser.add_argument("--tree", type=source_tree, action="append", default=[], help=text)


def trees_of(options: argparse.Namespace) -> dict[str, Path]:
    """Return the source trees whose commands are timed, by their names in the report. This checkout comes first."""
    return {"odradek": ROOT} | {str(tree): tree for tree in options.tree}


def odradek(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "odradek", *arguments]


def timed(
    words: Sequence[str],
    variables: Mapping[str, str],
    out: IO[bytes] | int = subprocess.DEVNULL,
    piped_from: Sequence[Sequence[str]] = (),
    tree: Path = ROOT,
) -> tuple[float, float]:
    """The seconds of a command, and its peak resident size in MB, sampled every 5 ms. Raises RuntimeError if it fails.

    `variables` are those of a broker's target, so that the command has cached bytecode, as an installation has it.
    `piped_from` are the commands before it in a pipeline, whose sizes are added. `odradek` runs the code of `tree`.
    """
    children: list[subprocess.Popen[bytes]] = []
    peaks_kb: dict[int, int] = {}
    with tempfile.TemporaryFile() as errors, contextlib.ExitStack() as stack:
        began, environment = time.perf_counter(), {**os.environ, **variables}
        for command in (*piped_from, words):
            source = children[-1].stdout if children else None
            sink = out if command is words else subprocess.PIPE
            child = subprocess.Popen(command, cwd=tree, env=environment, stdin=source, stdout=sink, stderr=errors)
            children.append(stack.enter_context(child))
            if source is not None:
                source.close()
        while running := [each.pid for each in children if each.poll() is None]:
            for pid in running:
                if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
                    peaks_kb[pid] = int(peak[1])
            time.sleep(0.005)
        seconds = time.perf_counter() - began
        if any(each.returncode for each in children):
            errors.seek(0)
            raise RuntimeError(errors.read().decode(errors="replace"))
    return seconds, sum(peaks_kb.values()) / 1024
