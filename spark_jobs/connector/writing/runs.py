"""What an effectively-once write learns about its run from Spark's local properties."""

from __future__ import annotations

import contextlib
import json
import logging
import re
from typing import Any, NamedTuple

from odradek.spark_jobs.workers.scratch import scratch_file

logger = logging.getLogger("spark_jobs.connector.writing.runs")

BESIDE_STREAM = "odradek.beside.stream"
"""The local property that a patched writer sets while any stream of the application is active."""
SPECULATION = "spark.speculation"
_CONNECT_SESSION = re.compile(r"_Session_([0-9a-f-]+)")
_UUID = re.compile(r"[0-9a-f-]{36}")


def run_of(context: Any) -> str | None:
    """Return what identifies a query's run: its job group, or its session in Spark Connect.

    It is the same for all batches between the query's start and its end.
    """
    session = _CONNECT_SESSION.search(context.getLocalProperty("spark.job.tags") or "")
    return context.getLocalProperty("spark.jobGroup.id") or (session[1] if session else None)


def is_query_run(run: str | None) -> bool:
    """Whether a streaming query's job group is still the id of its run, and not a name that the program has set."""
    return bool(_UUID.fullmatch(run or ""))


class Commit(NamedTuple):
    """A write that this application's driver has committed, or has found to be a replay."""

    run: str | None
    batch: int
    tokens: list[str]


def last_commit(servers: str, write: str) -> Commit | None:
    """Return a write's last commit as this driver has noted it, or None in doubt."""
    with contextlib.suppress(OSError, ValueError):
        if (file := scratch_file("commit", servers, write)) is not None:
            return Commit(*json.loads(file.read_text()))
    return None


def note_commit(servers: str, write: str, commit: Commit) -> None:
    with contextlib.suppress(OSError):
        if (file := scratch_file("commit", servers, write)) is not None:
            file.write_text(json.dumps(commit))


def is_speculative(setting: str | None) -> bool:
    return (setting or "").strip().lower() == "true"


def warn_of_speculation() -> None:
    logger.warning(
        "%s is on, but the attempts of an effectively-once task fence each other, so one slow task can fail the job. "
        "No row is lost or duplicated. Set %s to false",
        SPECULATION,
        SPECULATION,
    )


def warn_of_speculation_in_task(context: Any) -> None:
    """Warn that speculative execution is on, if it is, once on each executor."""
    if is_speculative(context.getLocalProperty(SPECULATION)):
        with contextlib.suppress(OSError):
            if (file := scratch_file("speculation")) is not None:
                file.touch(exist_ok=False)
            warn_of_speculation()
