"""Selects the record walk: the C module `_walk` if it was built, otherwise `_python_walk`.

`summarize(data, count, start, end)` validates the `count` records that must fill `data[start:end]` exactly. It returns
the fields of `log.records.record_walk.WalkResult` as a plain tuple, and raises InvalidRecordError for a malformed
record or a range outside `data`. `data` is any contiguous buffer, and all arguments are positional.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module

Summarize = Callable[[bytes | bytearray | memoryview, int, int, int], tuple[int, int, bool, bool]]

_SWITCH = "ODRADEK_NO_EXTENSIONS"
_MODULE = "odradek.log.records._walk"


def _select() -> tuple[Summarize, str | None]:
    """The walk, and a line for the broker's log if it is the one in Python."""
    if os.environ.get(_SWITCH, "") not in ("", "0"):
        cause = f"{_SWITCH} is set; unset it to use the C module"
    else:
        try:
            return import_module(_MODULE).summarize, None
        except ImportError as error:
            state = "was not built" if isinstance(error, ModuleNotFoundError) else f"cannot be loaded ({error})"
            cause = (
                f"the C module {state}; install a C compiler and Python's headers (Debian: gcc, libc6-dev and "
                "python3-dev), then install Odradek again with pip's --force-reinstall and --no-cache-dir"
            )
    from odradek.log.records._python_walk import summarize as in_python

    return in_python, f"produced records are validated in Python, which is slower, because {cause}"


summarize, FALLBACK_NOTICE = _select()
IS_NATIVE = FALLBACK_NOTICE is None
