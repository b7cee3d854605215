"""The messages between a helper process and its parent, which take turns to send one.

A message is JSON and raw bytes, never a pickle: helpers read untrusted data, so nothing that they send may run as code.
"""

from __future__ import annotations

import json
import math
import socket
import struct
import sys
from contextlib import suppress
from dataclasses import fields
from functools import cache
from typing import Any, NamedTuple

from odradek.timer.clock import SystemClock

_HEAD = struct.Struct(">IId")
"""The lengths of the JSON and of the bytes, and the time in milliseconds within which the sender wants a response."""
_READ_BYTES = 4 << 10
_SLACK_S = 0.02
"""A socket's timeout stays if it is this close to the time left, because setting it gives up the interpreter lock."""
_CLOCK = SystemClock()


class Message(NamedTuple):
    """Carries a value, bytes and a descriptor between a helper and its parent.

    In `value`, a dataclass travels as an object of its public arguments, and a tuple or frozenset as a list. The
    receiver of a descriptor `fd` gets a copy, which it must close. Descriptors do not travel on Windows.
    """

    value: Any = None
    data: bytes = b""
    fd: int | None = None


@cache
def _arguments(kind: Any) -> list[str]:
    return [each.name for each in fields(kind) if each.init and not each.name.startswith("_")]


def _plain(value: Any) -> Any:
    if isinstance(value, frozenset):
        return list(value)
    return {name: getattr(value, name) for name in _arguments(value.__class__)}


_to_json = json.JSONEncoder(default=_plain, check_circular=False, separators=(",", ":")).encode
_from_json = json.JSONDecoder().raw_decode


class Link:
    """One end of the connection. Calls raise OSError, and TimeoutError after a deadline on the monotonic clock."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection

    def write(self, message: Message, deadline_ms: float = math.inf) -> None:
        text = _to_json(message.value).encode()
        frame = _HEAD.pack(len(text), len(message.data), self._time_left(deadline_ms)) + text + message.data
        if sys.platform != "win32" and message.fd is not None:
            frame = frame[socket.send_fds(self._socket, [frame], [message.fd]) :]
        if frame:
            self._socket.sendall(frame)

    def read(
        self, deadline_ms: float = math.inf, max_bytes: float = math.inf, *, takes_fd: bool = False
    ) -> tuple[Message, float]:
        """A message, and the milliseconds that its sender will wait.

        Raises ValueError if the bytes are no message, or if its JSON or its data is larger than `max_bytes`.
        """
        frame, fds = bytearray(), list[int]()
        if sys.platform != "win32" and takes_fd:
            self._time_left(deadline_ms)
            first, fds, _, _ = socket.recv_fds(self._socket, _READ_BYTES, 1, getattr(socket, "MSG_CMSG_CLOEXEC", 0))
            frame += first
        try:
            self._fill(frame, _HEAD.size, deadline_ms)
            text_size, data_size, wait_ms = _HEAD.unpack_from(frame)
            if max(text_size, data_size) > max_bytes:
                raise ValueError(f"the message is larger than {max_bytes} bytes")
            data_start = _HEAD.size + text_size
            self._fill(frame, data_start + data_size, deadline_ms)
            value, _ = _from_json(frame[_HEAD.size : data_start].decode())
        except BaseException:
            for fd in fds:
                socket.close(fd)
            raise
        return Message(value, bytes(memoryview(frame)[data_start:]), *fds), wait_ms

    def shut_down(self) -> None:
        """End the connection, also for a thread that waits on it."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.shut_down()
        self._socket.close()

    def _fill(self, frame: bytearray, size: int, deadline_ms: float) -> None:
        while len(frame) < size:
            self._time_left(deadline_ms)
            if not (piece := self._socket.recv(max(_READ_BYTES, size - len(frame)))):
                raise ConnectionResetError
            frame += piece

    def _time_left(self, deadline_ms: float) -> float:
        """Limits the next call on the socket to that many milliseconds."""
        left_ms = deadline_ms - _CLOCK.monotonic_ms()
        if left_ms <= 0:
            raise TimeoutError
        if not math.isclose(left_ms / 1000, self._socket.gettimeout() or math.inf, abs_tol=_SLACK_S):
            self._socket.settimeout(None if left_ms == math.inf else left_ms / 1000)
        return left_ms
