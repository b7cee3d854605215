"""Prepares a broker's log directories at its start, before their logs are loaded.

A directory that cannot be read or written is reported as failed, and the others go on.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from odradek.log.directory.identity import LogDirLayoutError
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import StorageError
from odradek.log.files.meta_properties import (
    MetaProperties,
    check_meta_properties,
    read_meta_properties,
    write_meta_properties,
)
from odradek.log.journal.writer import ReportFailure
from odradek.log.recovery.strays import StrayReview, apply_rename
from odradek.platform.files import long_path
from odradek.timer.clock import Clock


def absolute(log_dirs: Sequence[str]) -> list[str]:
    """Return the absolute paths of `log.dirs`. Raises `ValueError` for none, and `LogDirLayoutError` for a repeat."""
    paths = [long_path(path) for path in log_dirs]
    if not paths:
        raise ValueError("at least one log directory is needed")
    if len(set(paths)) != len(paths):
        raise LogDirLayoutError(f"a log directory is listed twice: {', '.join(log_dirs)}; list it once in log.dirs")
    return paths


def lock_all(directories: Sequence[LogDir], report_failure: ReportFailure) -> None:
    """Create and lock the directories. Raises `LogDirLockedError` if another broker has one."""
    for directory in directories:
        try:
            directory.prepare()
            directory.lock()
        except (OSError, StorageError) as error:
            report_failure(directory.path, f"opening the log directory: {error}")


def claim(
    paths: Sequence[str], cluster_id: str | None, broker_id: int, clock: Clock, report_failure: ReportFailure
) -> None:
    """Mark the directories as this broker's. Raises `InconsistentMetadataError` if one is another's."""
    found: dict[str, MetaProperties | None] = {}
    for path in paths:
        try:
            found[path] = read_meta_properties(path)
        except StorageError as error:
            report_failure(path, str(error))
    check_meta_properties(found, cluster_id, broker_id)
    for path, known in found.items():
        directory_id = None if known is None else known.directory_id
        try:
            write_meta_properties(path, MetaProperties(cluster_id, broker_id, directory_id), clock.wall_ms())
        except StorageError as error:
            report_failure(path, str(error))


def review_strays(directories: Sequence[LogDir], review: StrayReview, report_failure: ReportFailure) -> None:
    """Rename the partition directories that have become strays, or are none any more."""
    for each in [each for each in directories if each.is_online]:
        try:
            review.inspect(each)
        except (OSError, StorageError) as error:
            report_failure(each.path, f"inspecting partition directories: {error}")
    for directory, name in review.plan(all_dirs_online=all(each.is_online for each in directories)):
        try:
            apply_rename(directory, name)
        except OSError as error:
            report_failure(os.path.dirname(directory), f"renaming {directory}: {error}")
