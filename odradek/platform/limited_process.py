"""The inside of a helper process that handles untrusted input under limits on memory and time.

Its standard input is a socket, on which each request follows its length.
"""

from __future__ import annotations

import os
import signal
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import BinaryIO

from odradek.platform.helper_process import leave_signals_to_the_broker

if sys.platform != "win32":
    import resource

MEMORY_BYTES = 512 << 20
OUT_OF_MEMORY = 3
"""An exit status."""
REQUEST = struct.Struct(">I")
"""The length of the body."""

_GRACE_S = 1


def run_limited(serve: Callable[[BinaryIO, BinaryIO], None]) -> None:
    """Set the limits, then call `serve` with the streams of requests and of responses."""
    leave_signals_to_the_broker()
    for kind, limit in ((resource.RLIMIT_AS, MEMORY_BYTES), (resource.RLIMIT_CORE, 0)):
        with suppress(ValueError, OSError):  # the hard limit is lower already, or the system has no such limit
            resource.setrlimit(kind, (limit, limit))
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())  # protoc would quote schemas into the parent's log
    try:
        with suppress(ConnectionError), open(os.dup(0), "rb") as requests, open(os.dup(0), "wb") as responses:
            serve(requests, responses)
    except MemoryError:
        sys.exit(OUT_OF_MEMORY)


def read_request(requests: BinaryIO) -> bytes:
    """The next request. Exits when the parent has closed the socket."""
    head = requests.read(REQUEST.size)
    if len(head) < REQUEST.size:
        sys.exit()
    return requests.read(REQUEST.unpack(head)[0])


def set_alarm(timeout_ms: int) -> None:
    """Have the kernel end the process shortly after the timeout, even inside compiled code, unless it responds.

    A busy process does not notice that its parent has died.
    """
    signal.setitimer(signal.ITIMER_REAL, timeout_ms / 1000 + _GRACE_S)


def respond(responses: BinaryIO, response: bytes) -> None:
    """Cancel the alarm and send a response."""
    signal.setitimer(signal.ITIMER_REAL, 0)
    responses.write(response)
    responses.flush()
