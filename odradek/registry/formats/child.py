"""A helper process of `Pool`.

The first request is a folder for temporary files. Each later one is ``[operation, sources, options]``, and its response
``[error, result]``.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections.abc import Callable
from typing import Any

from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Parent, run_helper
from odradek.registry.formats import operations
from odradek.registry.formats.values import InvalidSchemaError, Source, UnavailableError
from odradek.schemas.errors import MissingPackageError

_OPERATIONS: dict[str, Callable[..., Any]] = {
    each.__name__: each
    for each in (
        operations.parse,
        operations.serialized,
        operations.resolved,
        operations.reasons,
        operations.changed_meanings,
    )
}
# Enough for a schema at the nesting limit, and small enough for the stack.
_RECURSION_LIMIT = 4000


def _perform(operation: str, sources: list[Any], options: list[Any]) -> tuple[str | None, Any]:
    given = [Source(kind, text, tuple(map(tuple, references))) for kind, text, references in sources]
    try:
        return None, _OPERATIONS[operation](*given, *options)
    except InvalidSchemaError as error:
        return type(error).__name__, str(error)
    except MissingPackageError as error:
        return UnavailableError.__name__, str(error)
    except MemoryError:
        raise
    except Exception as error:  # standard error is discarded, so the response is the only report
        return UnavailableError.__name__, f"the schema could not be processed: {type(error).__name__}: {error}"


def _serve(pool: Parent) -> None:
    tempfile.tempdir = folder = pool.receive().value
    sys.setrecursionlimit(_RECURSION_LIMIT)
    try:
        pool.respond(Message())
        while True:
            pool.respond(Message(_perform(*pool.receive().value)))
    finally:
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    run_helper(_serve, is_limited=True)
