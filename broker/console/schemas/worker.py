"""Decoding by a schema registry in a child process, so that no schema, record or registry can stall the broker."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
import threading
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from odradek.broker.console.schemas.process import (
    MAX_CATALOG_BYTES,
    MAX_RESULT_BYTES,
    RESPONSE,
    START_MS,
    Outcome,
    Settings,
)
from odradek.platform import IS_WINDOWS, left_out
from odradek.platform.helper_process import reap, start_helper
from odradek.platform.limited_process import MEMORY_BYTES, OUT_OF_MEMORY, REQUEST
from odradek.schemas.framing import NOT_FRAMED
from odradek.schemas.identity import head, split
from odradek.schemas.values import Decoded
from odradek.timer.clock import SystemClock

DEADLINE_MS = 5_000
RECORD_MS = 3_000
MAX_INPUT_BYTES = 8 << 20
MAX_CALL_BYTES = 8 << 20
MAX_CALL_VALUES = 500_000

_CLOSED = "the schema decoder is closed"
_BUSY = "the schema decoder is busy with another request"
_NO_TIME = "not decoded: the request reached its time limit"
_NO_SPACE = "not decoded: the request reached its size limit"
_TIMED_OUT = "decoding timed out: the registry does not respond, or the record is too expensive to decode"
_NO_RESPONSE = "the request timed out: the schema registry does not respond, or the schema is too expensive"


class _ChildError(Exception):
    """The child process has been ended, or has no result. The message is the reason."""


@dataclass
class _Call:
    """The remaining budget of one `decode_many`."""

    deadline_ms: int
    has_used_child: bool = False
    bytes_left: int = MAX_CALL_BYTES
    values_left: int = MAX_CALL_VALUES
    registry_failures: dict[bytes, str] = field(default_factory=dict)
    """By frame, so that a failing registry is asked once for each schema."""


class SchemaWorker:
    """Thread-safe. The child process starts with the first framed value, and again after it has been killed.

    A call takes at most `deadline_ms`, including the wait for other calls, and one value at most `record_ms`. The start
    of the child counts against neither, unless one of the call's own values has ended the previous child.
    """

    def __init__(
        self,
        registry: str,
        user: str | None = None,
        password: str | None = None,
        ca: str | None = None,
        *,
        deadline_ms: int = DEADLINE_MS,
        record_ms: int = RECORD_MS,
    ) -> None:
        self._settings = Settings(registry, user, password, ca, record_ms)
        self._deadline_ms = deadline_ms
        self._clock = SystemClock()
        self._lock = threading.Lock()
        self._child: tuple[subprocess.Popen[bytes], socket.socket] | None = None
        self._is_closed = False

    @property
    def pid(self) -> int | None:
        """The process id of the child, if there is one."""
        child = self._child
        return None if child is None else child[0].pid

    def decode_many(self, datas: Sequence[bytes]) -> list[Decoded | str]:
        """For each value its decoded form, or the reason why it has none."""
        call = _Call(self._clock.monotonic_ms() + self._deadline_ms)
        refusals = [_refusal(data) for data in datas]
        wanted = deque(index for index, refusal in enumerate(refusals) if refusal is None)
        done: dict[int, Decoded | str] = {}
        reason = _BUSY
        if wanted and self._lock.acquire(timeout=self._deadline_ms / 1000):
            try:
                reason = self._decode_all(datas, wanted, done, call)
            finally:
                self._lock.release()
        return [done.get(index, refusal or reason) for index, refusal in enumerate(refusals)]

    def ask(self, request: dict[str, Any]) -> dict[str, Any]:
        """The child's `Catalog.respond`. A failure of the child has the same form as one of the registry."""
        call, reason = _Call(self._clock.monotonic_ms() + self._deadline_ms), _BUSY
        if self._lock.acquire(timeout=self._deadline_ms / 1000):
            try:
                return self._ask(request, call)
            except _ChildError as error:
                reason = _NO_RESPONSE if str(error) == _TIMED_OUT else str(error)
            finally:
                self._lock.release()
        return {"error": reason, "kind": "process", "revealed": []}

    def _ask(self, request: dict[str, Any], call: _Call) -> dict[str, Any]:
        connection = None if self._is_closed else self._connection(call)
        if connection is None or self._is_closed:
            raise _ChildError(_CLOSED)
        deadline_ms = min(call.deadline_ms, self._clock.monotonic_ms() + self._settings.record_ms)
        outcome, _, body = self._exchange(connection, json.dumps(request).encode(), deadline_ms, MAX_CATALOG_BYTES)
        if outcome != Outcome.DONE:
            raise _ChildError(body.decode())
        return dict(json.loads(body))

    def close(self) -> None:
        """End the child process. A call in progress and all later calls return reasons."""
        self._is_closed = True
        if (child := self._child) is not None:
            child[0].kill()
        with self._lock:
            self._stop()

    def _decode_all(
        self, datas: Sequence[bytes], wanted: deque[int], done: dict[int, Decoded | str], call: _Call
    ) -> str:
        """Fills `done`, and returns the reason for the values that it did not get to."""
        while wanted and not self._is_closed:
            if self._clock.monotonic_ms() >= call.deadline_ms:
                return _NO_TIME
            if min(call.bytes_left, call.values_left) <= 0:
                return _NO_SPACE
            try:
                connection = self._connection(call)
            except _ChildError as error:
                return str(error)
            if self._is_closed:  # `close` may have found no process to kill
                break
            index = wanted.popleft()
            try:
                done[index] = self._decode(connection, datas[index], call)
            except _ChildError as error:
                done[index] = str(error)
                # Values of other schemas go first: they are less likely to use up the rest of the time.
                frame = head(datas[index])
                wanted = deque(sorted(wanted, key=lambda each: head(datas[each]) == frame))
        return _CLOSED

    def _decode(self, connection: socket.socket, data: bytes, call: _Call) -> Decoded | str:
        frame = head(data)
        if frame in call.registry_failures:
            return call.registry_failures[frame]
        deadline_ms = min(call.deadline_ms, self._clock.monotonic_ms() + self._settings.record_ms)
        outcome, values, body = self._exchange(connection, data, deadline_ms)
        call.bytes_left -= len(body)
        call.values_left -= values
        if outcome == Outcome.DONE:
            return Decoded(*json.loads(body))._replace(schema_id=split(frame)[0])
        reason = body.decode()
        if outcome == Outcome.BAD_REGISTRY:
            call.registry_failures[frame] = reason
        return reason

    def _connection(self, call: _Call) -> socket.socket:
        is_first, call.has_used_child = not call.has_used_child, True
        if self._child is not None and self._child[0].poll() is None:
            return self._child[1]
        if not is_first:
            return self._start(call.deadline_ms)
        began_ms = self._clock.monotonic_ms()
        connection = self._start(began_ms + START_MS)
        call.deadline_ms += self._clock.monotonic_ms() - began_ms
        return connection

    def _start(self, deadline_ms: int) -> socket.socket:
        self._stop()
        if IS_WINDOWS:  # it could not limit the process
            raise _ChildError(left_out("decoding with schemas in the console"))
        try:
            ours, its = socket.socketpair()
            with its:
                try:
                    module = "odradek.broker.console.schemas.process"
                    self._child = start_helper(module, its.fileno(), subprocess.DEVNULL), ours
                except OSError:
                    ours.close()
                    raise
        except OSError as error:
            raise _ChildError(f"the decoding process cannot be started: {error}") from None
        outcome, _, body = self._exchange(ours, json.dumps(self._settings).encode(), deadline_ms)
        if outcome != Outcome.DONE:
            self._stop()
            raise _ChildError(body.decode())
        return ours

    def _exchange(
        self, connection: socket.socket, request: bytes, deadline_ms: int, max_bytes: int = MAX_RESULT_BYTES
    ) -> tuple[int, int, bytes]:
        """The outcome, the number of values and the body of the response. Raises _ChildError."""
        try:
            self._set_timeout(connection, deadline_ms)
            connection.sendall(REQUEST.pack(len(request)) + request)
            outcome, values, size = RESPONSE.unpack(self._receive(connection, RESPONSE.size, deadline_ms))
            if size > max_bytes:
                raise OSError(
                    f"the response is too large: the decoding process returned {size} bytes, and the limit is "
                    f"{max_bytes}"
                )
            return outcome, values, self._receive(connection, size, deadline_ms)
        except TimeoutError:
            self._stop()
            raise _ChildError(_TIMED_OUT) from None
        except OSError:
            status = self._stop()
            raise _ChildError(_CLOSED if self._is_closed else _exit_reason(status)) from None

    def _receive(self, connection: socket.socket, size: int, deadline_ms: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            self._set_timeout(connection, deadline_ms)
            piece = connection.recv(size - len(data))
            if not piece:
                raise ConnectionResetError
            data += piece
        return bytes(data)

    def _set_timeout(self, connection: socket.socket, deadline_ms: int) -> None:
        left_ms = deadline_ms - self._clock.monotonic_ms()
        if left_ms <= 0:
            raise TimeoutError
        connection.settimeout(left_ms / 1000)

    def _stop(self) -> int | None:
        """Kill the child and return its exit status. A child that has closed its socket has its status already."""
        child, self._child = self._child, None
        if child is None:
            return None
        process, connection = child
        connection.close()
        process.kill()
        return reap(process)


def _refusal(data: bytes) -> str | None:
    if not head(data):
        return NOT_FRAMED
    return f"the data is larger than {MAX_INPUT_BYTES} bytes" if len(data) > MAX_INPUT_BYTES else None


def _exit_reason(status: int | None) -> str:
    if status == OUT_OF_MEMORY:
        return f"decoding needs more than {MEMORY_BYTES >> 20} MiB of memory"
    return _TIMED_OUT if status == -signal.SIGALRM else f"the decoding process exited with status {status}"
