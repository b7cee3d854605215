"""Reports what happens when two runs of a table change the same thing outside a batch's commit."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator

import click

_FILES = r"_odradek_table\b|_odradek_offsets\b|version-hint\.text"
_CONFLICTS = (
    r"\b(?:Concurrent(?:Append|Delete\w+|Transaction|Write)|MetadataChanged|ProtocolChanged|CommitFailed)Exception\b|"
    r"\bTABLE_OR_VIEW_ALREADY_EXISTS\b"
)
_ADVICE = "If another job writes to it, run one job per table. Start this one again to continue"


@contextlib.contextmanager
def reported_collisions() -> Iterator[None]:
    """Raise click.ClickException for a failure at the job's own files, and for a conflict that the format finds."""
    try:
        yield
    except click.ClickException:
        raise
    except Exception as error:  # of Python, Py4J, Spark or Spark Connect
        lines = [line.strip(": \t") for line in str(error).splitlines() if not line.startswith("\tat ")]
        for pattern, what in ((_FILES, "cannot use the job's files"), (_CONFLICTS, "the table changed meanwhile")):
            if reason := next((line for line in lines if re.search(pattern, line)), None):
                raise click.ClickException(f"{what}: {reason.rstrip('.')}. {_ADVICE}") from None
        raise
