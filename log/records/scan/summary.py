"""Selects who reads the bytes of produced batches: the C module `walk` if it was built, otherwise Python.

`summarize(data, count, start, end)` validates the `count` records that must fill `data[start:end]` exactly. It returns
the fields of `WalkResult` as a plain tuple, and raises InvalidRecordError for a malformed
record or a range outside `data`. `data` is any contiguous buffer.

`scan(records, max_size, stop, budget)` reads a batch: its header, its checksum and, through `budget.expand` if they are
compressed, its records. It returns a `CheckedBatch` with the traits that it has. The records are not read if the
batch is misframed or oversized, has an unknown codec, or has a trait of `stop`; the header's largest timestamp then
stands for theirs. It raises what `summarize` and the budget raise. `records` is a buffer of bytes.

`follow(data, at, until, offset, stop, epoch)` passes over the whole stored batches from position `at` on that have
format 2, this leader epoch and the right checksum, lie in order from `offset` on, and end at or before position `until`
and offset `stop`. It returns the position and the offset after them. For small batches it may release the GIL.

`split` and `follow` are None without the module; `broker/requests/produce/wire.py` describes the first. All
arguments are positional.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from odradek.log.records.append_types import CheckedBatch
    from odradek.log.records.budget import Budget

Summarize = Callable[[bytes | bytearray | memoryview, int, int, int], tuple[int, int, bool, bool]]
Scan = Callable[[Any, int, int, "Budget"], "CheckedBatch"]
Follow = Callable[[bytes, int, int, int, int, int], tuple[int, int]]
Split = Callable[[Any, int, bool, bool, int], Any]

_SWITCH = "ODRADEK_NO_EXTENSIONS"
_MODULE = "odradek.log.records.scan.walk"


def _select() -> tuple[Summarize, Scan, Split | None, Follow | None, str | None]:
    """The functions, and a line for the broker's log if they are those in Python."""
    if os.environ.get(_SWITCH, "") not in ("", "0"):
        cause = f"{_SWITCH} is set; unset it to use the C module"
    else:
        try:
            module = import_module(_MODULE)
            _ = module.CheckedBatch  # what its `scan` returns
            return module.summarize, module.scan, module.split, module.follow, None
        except (ImportError, AttributeError) as error:  # a checkout may have the module of an earlier commit
            state = "was not built" if isinstance(error, ModuleNotFoundError) else f"cannot be loaded ({error})"
            cause = (
                f"the C module {state}; install a C compiler and Python's headers (Debian: gcc, libc6-dev and "
                "python3-dev), then install Odradek again with pip's --force-reinstall and --no-cache-dir"
            )
    from odradek.log.records.scan import python_scan, python_walk

    notice = f"produced records are validated in Python, which is slower, because {cause}"
    return python_walk.summarize, python_scan.scan, None, None, notice


summarize, scan, split, follow, FALLBACK_NOTICE = _select()
IS_NATIVE = FALLBACK_NOTICE is None


class WalkResult(NamedTuple):
    """What a walk saw. Deltas are relative to the batch's base timestamp; 0 and 0 when there is no record."""

    max_timestamp_delta: int
    min_timestamp_delta: int
    offsets_in_sequence: bool
    null_keys: bool


def walk_records(data: bytes | bytearray, count: int, start: int = 0, end: int | None = None) -> WalkResult:
    """Walks `count` records that must fill `data`, or its part from `start` to `end`, exactly.

    `offsets_in_sequence` tells whether the offset deltas are 0, 1, 2 and so on. Raises InvalidRecordError when a record
    breaks the format, as `iter_records` does.
    """
    return WalkResult(*summarize(data, count, start, len(data) if end is None else end))
