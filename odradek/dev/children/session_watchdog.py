"""A program that ends a planned session when its own standard input closes, as it does when the user's pytest dies.

The session has its own process group, which signals for the user's process do not reach. A thread in the session
cannot do this work, because tests may count their threads.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import sys
from typing import Final

from odradek.timer.clock import SystemClock, pause

_TEARDOWN_MS: Final = 20_000
_LOOK_MS: Final = 100


def _end(session: int) -> None:
    """Interrupt pytest like Ctrl-C, so that it tears its fixtures down, and kill it if that takes too long."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(session, signal.SIGINT)
        for _ in range(_TEARDOWN_MS // _LOOK_MS):
            pause(SystemClock(), _LOOK_MS)
            os.kill(session, 0)
        os.killpg(session, signal.SIGKILL)


if __name__ == "__main__":
    sys.stdin.read()
    _end(int(sys.argv[1]))
    shutil.rmtree(sys.argv[2], ignore_errors=True)
