"""The standard streams of a command."""

from __future__ import annotations

import select
import sys
from typing import BinaryIO

__all__ = ["is_broken_pipe", "prepare_streams", "wait_for_input"]

if sys.platform == "win32":
    from odradek.platform.windows.console import is_broken_pipe, prepare_streams, wait_for_input
else:

    def prepare_streams() -> None:
        """On Windows, make text in pipes and files UTF-8 with plain line ends."""

    def wait_for_input(source: BinaryIO, wait_s: float | None) -> bool:
        """Whether a pipe or terminal has input, or has ended, within that time."""
        return bool(select.select([source], [], [], wait_s)[0])

    def is_broken_pipe(error: OSError) -> bool:
        """Whether a write to a standard stream has failed because its reader has gone."""
        return isinstance(error, BrokenPipeError)
