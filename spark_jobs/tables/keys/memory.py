"""Versions of rows that a table of upserts no longer has, but needs for later events.

They are Parquet files that are written before a commit and never changed. The commit's state names them, so they follow
the table through crashes and rollbacks.

If a file is missing, the job stops. One run with `--migrate` continues without it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

import click

from odradek.platform.chance import SystemChance, random_uuid
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.tables.sql import unglobbed
from odradek.timer.clock import SystemClock

DIRECTORY = "_odradek_keys"
REMEMBER_MS = 7 * 86_400_000
_NAMES, _SIZES = "keys", "key_bytes"
_MERGE_AT = 8
_PART = re.compile(r"(\d+)-\d+-")


class Memory:
    """The parts that a commit's state names, each TIME-LEVEL-ID. Its level is how often a part's rows were merged.

    `sizes` has the bytes of each part's files, without which a part that has lost one would look complete.
    """

    def __init__(self, files: Files, state: Mapping[str, Any], *, may_be_lost: bool = False) -> None:
        self._files = files
        found, sizes = {name: self._size(name) for name in state.get(_NAMES, ())}, state.get(_SIZES, {})
        self.sizes = {name: size for name, size in found.items() if size and size == sizes.get(name, size)}
        if lost := min(found.keys() - self.sizes.keys(), default=None):
            fault = "damaged" if found[lost] else "missing"
            where = f"{files.uri}/{DIRECTORY}/{lost} is {fault}, which has the table's deleted and rejected keys"
            if not may_be_lost:
                raise click.ClickException(f"{where}. Restore it, or run once with --migrate to continue without them")
            say(f"{where}; continuing without them")

    def state(self) -> dict[str, Any]:
        """Its entries in the state of the next commit."""
        return {_NAMES: list(self.sizes), _SIZES: self.sizes}

    def read(self, like: Any, names: Sequence[str] | None = None) -> Any:
        """The versions, with the columns of another DataFrame."""
        paths = [unglobbed(f"{self._files.uri}/{DIRECTORY}/{name}") for name in names or self.sizes]
        return like.sparkSession.read.schema(like.schema).parquet(*paths) if paths else like.limit(0)

    def add(self, versions: Any, needed: Callable[[Any], Any]) -> None:
        """Write a part. When parts are merged, `needed` selects the versions that remain."""
        merged: list[str] = []
        level = 0
        while len(peers := [name for name in self.sizes if _level(name) == level]) >= _MERGE_AT - 1:
            level, merged = level + 1, merged + peers
        if merged:
            versions = needed(versions.union(self.read(versions, merged)))
        name = f"{SystemClock().wall_ms():013}-{level}-{random_uuid(SystemChance())}"
        versions.write.parquet(f"{self._files.uri}/{DIRECTORY}/{name}")
        self.sizes = {each: size for each, size in self.sizes.items() if each not in merged} | {name: self._size(name)}

    def convert(self, like: Any, change: Callable[[Any], Any]) -> None:
        """Replace all parts with one that has their changed versions."""
        if self.sizes:
            versions, self.sizes = change(self.read(like)), {}
            self.add(versions, change)

    def _size(self, name: str) -> int:
        return sum(size for _, size in self._files.list(f"{DIRECTORY}/{name}", ".parquet"))


def expire(files: Files, state: Mapping[str, Any], retention_ms: int) -> None:
    """Delete the parts that neither this state nor that of a version within the retention names."""
    names = expired(files.children(DIRECTORY), state.get(_NAMES, ()), SystemClock().wall_ms() - retention_ms)
    files.change([], [f"{DIRECTORY}/{name}" for name in names])


def expired(present: Collection[str], current: Collection[str], cutoff_ms: int) -> list[str]:
    """The parts that no version since that time names: a part of a higher level had replaced them by then."""
    parts = filter(None, map(_PART.match, present))
    old = sorted(part.string for part in parts if int(part[1]) <= cutoff_ms)
    found, highest = [], 0
    for name in reversed(old):
        if _level(name) < highest and name not in current:
            found.append(name)
        highest = max(highest, _level(name))
    return found


def _level(name: str) -> int:
    return int(name.split("-")[1])
