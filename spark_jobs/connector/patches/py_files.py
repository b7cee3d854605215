"""Lets the process that plans a stream import Odradek from `--py-files`.

That process looks for the archives in a subdirectory, "streaming_job", that never has them.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Any

from pyspark import SparkFiles

from odradek.spark_jobs.connector.patches.patching import Patch
from odradek.spark_jobs.workers.archives import archive_among, own_archive

_PATCH = Patch("py-files", "A stream cannot import Odradek from --py-files; also put the zip on PYTHONPATH.")


def sent_archive(context: Any) -> str | None:
    """The driver's copy of an archive with Odradek that Spark sends to the executors."""
    with _PATCH.guard():
        return archive_among(SparkFiles.get(name) for name in context._python_includes)
    return None


@contextlib.contextmanager
def archive_on_python_path(context: Any) -> Iterator[bool]:
    """Put Odradek's zip on the `PYTHONPATH` of sources registered in the block. Yields whether there is a zip."""
    archive = own_archive() or sent_archive(context)
    with contextlib.ExitStack() as stack:
        if archive is not None:
            with _PATCH.guard():
                before = context.environment
                path = os.pathsep.join(filter(None, [before.get("PYTHONPATH"), os.path.abspath(archive)]))
                context.environment = {**before, "PYTHONPATH": path}
                stack.callback(setattr, context, "environment", before)
        yield archive is not None
