"""A listening socket for HTTP that the broker inherits from `odradek dev`."""

from __future__ import annotations

import os
import socket

LISTENER_FD = "ODRADEK_HTTP_LISTENER_FD"


def inherited_listener() -> socket.socket | None:
    """The socket, once; None if the parent has passed none. Raises OSError."""
    descriptor = os.environ.pop(LISTENER_FD, "")
    if not descriptor.isdecimal():
        return None
    listener = socket.socket(fileno=int(descriptor))
    listener.set_inheritable(False)
    return listener
