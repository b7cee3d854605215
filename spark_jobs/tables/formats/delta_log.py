"""Reads the newest commits of a Delta Lake table on the driver, from the files that its protocol describes."""

from __future__ import annotations

import bisect
import contextlib
import json
from typing import Any

from py4j.protocol import Py4JJavaError

from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.tables.formats.delta import LOG, commit_file
from odradek.spark_jobs.tables.formats.head import is_marker

_INFO, _POINTER = "commitInfo", f"{LOG}/_last_checkpoint"


class UnreadLogError(Exception):
    """Only Delta Lake can tell the table's history."""


def latest_commits(files: Files, limit: int) -> list[dict[str, Any]]:
    """Read up to `limit` commits, newest first, in the form that `delta_head` takes.

    It reads none beyond those that are needed there. Raises UnreadLogError.
    """
    commits: list[dict[str, Any]] = []
    newest, markers, has_restore = _newest(files), 0, False
    for version in range(newest, max(-1, newest - limit), -1):
        if (markers > 1 and not has_restore) or not files.exists(commit_file(version)):
            break
        commits.append(commit := _commit(files, version))
        markers += is_marker(commit["userMetadata"])
        has_restore |= commit["operation"] == "RESTORE"
    if not commits:
        raise UnreadLogError
    return commits


def _newest(files: Files) -> int:
    """Find the newest version without listing the log, which may be long.

    The result has no file if the pointer to the checkpoint is lost.
    """
    known, step = 0, 1
    with contextlib.suppress(Py4JJavaError, ValueError, KeyError, TypeError):  # a writer may be replacing it
        known = int(json.loads(files.read(_POINTER))["version"]) if files.exists(_POINTER) else 0
    while files.exists(commit_file(known + step)):
        known, step = known + step, 2 * step
    return known + bisect.bisect(
        range(known + 1, known + step), False, key=lambda each: not files.exists(commit_file(each))
    )


def _commit(files: Files, version: int) -> dict[str, Any]:
    try:
        info = json.loads(files.line_with(commit_file(version), f'"{_INFO}"') or "{}")[_INFO]
    except (Py4JJavaError, ValueError, KeyError):  # removed meanwhile, or of a writer that leaves it out
        raise UnreadLogError from None
    commit = {
        "version": version,
        **{key: info.get(key) for key in ("operation", "operationParameters", "userMetadata")},
    }
    if commit["operation"] == "RESTORE" and not str((commit["operationParameters"] or {}).get("version")).isdigit():
        raise UnreadLogError  # by time, which is in the session's zone and compared with adjusted times of files
    return commit
