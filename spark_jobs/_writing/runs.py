"""What an effectively-once write learns about its run from Spark's local properties."""

from __future__ import annotations

import contextlib
import json
import logging
import re
from typing import Any

from odradek.spark_jobs._settings.scratch import scratch_file

logger = logging.getLogger("spark_jobs.producer")

BESIDE_STREAM = "odradek.beside.stream"
"""The local property that a patched writer sets while any stream of the application is active."""
SPECULATION = "spark.speculation"
_CONNECT_SESSION = re.compile(r"_Session_([0-9a-f-]+)")


def run_of(context: Any) -> str | None:
    """The same for all batches between a query's start and its end: its job group, or its session in Spark Connect."""
    session = _CONNECT_SESSION.search(context.getLocalProperty("spark.job.tags") or "")
    return context.getLocalProperty("spark.jobGroup.id") or (session[1] if session else None)


def is_first_batch(servers: str, write: str, run: str | None, batch: int) -> bool:
    """On the driver: note a committed batch, and tell whether it begins a run. In doubt, it does."""
    file = scratch_file("run", servers, write)
    if file is None:
        return True
    is_later = False
    with contextlib.suppress(OSError, ValueError):
        last_run, last_batch = json.loads(file.read_text())
        is_later = last_run == run and last_batch < batch
    with contextlib.suppress(OSError):
        file.write_text(json.dumps([run, batch]))
    return not is_later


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
    """Once on each executor."""
    if is_speculative(context.getLocalProperty(SPECULATION)):
        with contextlib.suppress(OSError):
            if (file := scratch_file("speculation")) is not None:
                file.touch(exist_ok=False)
            warn_of_speculation()
