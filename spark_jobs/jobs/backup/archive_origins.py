"""Finds the files of a Parquet archive that an earlier release compacted into the wrong directory.

That compaction inferred types for the partition values, so it moved ``hour=03`` to ``hour=3`` and ``topic=000`` to
``topic=0``. The hour is only padded again. The topic is recovered from the manifests, which record the files that each
compaction replaced. A file into which several topics were merged gets all their names, joined by `MIXED`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from urllib.parse import unquote

from odradek.spark_jobs.driver.session import Files, say

MIXED = "+"
"""Not a legal character of a topic name."""
_COMPACTED = "compact-"
# The forms in which Spark writes numbers and dates.
_INFERRED = re.compile(r"topic=(-?\d[-\d.]*(E(-|\+|%2B)?\d+)?|-?Infinity|NaN)")
_ONE_DIGIT_HOUR = re.compile(r"/hour=(\d)/")


def file_name(path: str) -> str:
    """The last part of a path. It is unique within an archive."""
    return path.rpartition("/")[2]


def misplaced_topics(files: Files, manifest_directories: Iterable[str]) -> dict[str, str]:
    """The true topic of each file whose directory names another, by file name."""
    suspects = [
        path
        for directory in files.children("")
        if _INFERRED.fullmatch(directory)
        for path, _ in files.list(directory, ".parquet")
        if file_name(path).startswith(_COMPACTED)
    ]
    if not suspects:
        return {}
    manifests = {
        name.removesuffix(".json"): f"{directory}/{name}"
        for directory in manifest_directories
        for name in files.children(directory)
        if name.startswith(_COMPACTED) and name.endswith(".json")
    }
    found = {path: MIXED.join(sorted(_origins(files, manifests, path))) for path in suspects}
    return {file_name(path): topic for path, topic in found.items() if topic != _topic(path)}


def correct_path(path: str, topics: Mapping[str, str]) -> str:
    """Where a data file belongs, given the result of `misplaced_topics`."""
    if file_name(path) in topics:
        path = f"topic={topics[file_name(path)]}/{path.partition('/')[2]}"
    return _ONE_DIGIT_HOUR.sub(r"/hour=0\1/", path)


def _origins(files: Files, manifests: Mapping[str, str], path: str) -> set[str]:
    """The topics of the batch files that were compacted, in any number of steps, into this file."""
    topics: set[str] = set()
    pending = [path]
    while pending:
        each = pending.pop()
        # A data file is named after its manifest, followed by a number.
        manifest = manifests.get(file_name(each).rpartition("-")[0])
        changes = {} if manifest is None else json.loads(files.read(manifest))
        if changes and not changes.get("in_place"):
            pending += changes["delete"]
            continue
        if not changes and file_name(each).startswith(_COMPACTED):
            say(
                f"warning: the manifest of {each} is missing; its topic may have had another spelling, such as 07 for 7"
            )
        topics.update(_topic(each).split(MIXED))
    return topics


def _topic(path: str) -> str:
    return unquote(path.partition("/")[0].removeprefix("topic="))
