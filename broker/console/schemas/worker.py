"""Decoding by a schema registry in a child process, so that no schema, record or registry can stall the broker."""

from __future__ import annotations

import json
import threading
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from odradek.broker.console.schemas.process import MAX_CATALOG_BYTES, MAX_RESULT_BYTES, Outcome, Settings
from odradek.broker.console.schemas.reasons import UnknownSchema
from odradek.platform import IS_WINDOWS, left_out
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import MEMORY_BYTES, Helper, HelperError
from odradek.schemas.framing import NOT_FRAMED
from odradek.schemas.identity import head, split
from odradek.schemas.values import Decoded
from odradek.timer.clock import SystemClock

DEADLINE_MS = 5_000
RECORD_MS = 3_000
START_MS = 60_000
"""How long the process may take to become ready."""
MAX_INPUT_BYTES = 8 << 20
MAX_CALL_BYTES = 8 << 20
MAX_CALL_VALUES = 500_000

_CLOSED = "the schema decoder is closed"
_BUSY = "the schema decoder is busy with another request"
_NO_TIME = "not decoded: the request reached its time limit"
_NO_SPACE = "not decoded: the request reached its size limit"
_TIMED_OUT = "decoding timed out: the registry does not respond, or the record is too expensive to decode"
_NO_RESPONSE = "the request timed out: the schema registry does not respond, or the schema is too expensive"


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
    """Decodes values and calls the registry in a child process.

    It is thread-safe. The child starts with the first framed value, and again after it has been killed.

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
        self._settings = Settings(registry, user, password, ca)
        self._record_ms = record_ms
        self._deadline_ms = deadline_ms
        self._clock = SystemClock()
        self._lock = threading.Lock()
        self._helper = Helper("odradek.broker.console.schemas.process", "the decoding process")

    @property
    def pid(self) -> int | None:
        """The process id of the child, if there is one."""
        return self._helper.pid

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
        """Have the child run `Catalog.respond`, and return the response.

        A failure of the child has the same form as one of the registry.
        """
        call, reason = _Call(self._clock.monotonic_ms() + self._deadline_ms), _BUSY
        if self._lock.acquire(timeout=self._deadline_ms / 1000):
            try:
                return self._ask(request, call)
            except HelperError as error:
                reason = self._reason(error, _NO_RESPONSE)
            finally:
                self._lock.release()
        return {"error": reason, "kind": "process", "revealed": []}

    def _ask(self, request: dict[str, Any], call: _Call) -> dict[str, Any]:
        self._start(call)
        (outcome, _), body, _ = self._helper.ask(Message(request), self._time_ms(call), MAX_CATALOG_BYTES)
        if outcome != Outcome.DONE:
            raise HelperError(body.decode())
        return dict(json.loads(body))

    def close(self) -> None:
        """End the child process. A call in progress and all later calls return reasons."""
        self._helper.interrupt()
        with self._lock:
            self._helper.close()

    def _decode_all(
        self, datas: Sequence[bytes], wanted: deque[int], done: dict[int, Decoded | str], call: _Call
    ) -> str:
        """Fills `done`, and returns the reason for the values that it did not get to."""
        while wanted and not self._helper.is_interrupted:
            if self._clock.monotonic_ms() >= call.deadline_ms:
                return _NO_TIME
            if min(call.bytes_left, call.values_left) <= 0:
                return _NO_SPACE
            try:
                self._start(call)
            except HelperError as error:
                return self._reason(error)
            index = wanted.popleft()
            try:
                done[index] = self._decode(datas[index], call)
            except HelperError as error:
                done[index] = self._reason(error)
                # Values of other schemas go first: they are less likely to use up the rest of the time.
                frame = head(datas[index])
                wanted = deque(sorted(wanted, key=lambda each: head(datas[each]) == frame))
        return _CLOSED

    def _decode(self, data: bytes, call: _Call) -> Decoded | str:
        frame = head(data)
        if frame in call.registry_failures:
            return call.registry_failures[frame]
        (outcome, values), body, _ = self._helper.ask(Message(data=data), self._time_ms(call), MAX_RESULT_BYTES)
        call.bytes_left -= len(body)
        call.values_left -= values
        if outcome == Outcome.DONE:
            return Decoded(*json.loads(body))._replace(schema_id=split(frame)[0])
        reason = UnknownSchema(body.decode()) if outcome == Outcome.UNKNOWN_SCHEMA else body.decode()
        if outcome != Outcome.BAD_RECORD:
            call.registry_failures[frame] = reason
        return reason

    def _time_ms(self, call: _Call) -> int:
        """The time that the next request may take."""
        return min(call.deadline_ms - self._clock.monotonic_ms(), self._record_ms)

    def _start(self, call: _Call) -> None:
        """Start the child unless it runs. Raises HelperError."""
        is_first, call.has_used_child = not call.has_used_child, True
        if self._helper.is_running:
            return
        if IS_WINDOWS:  # it could not limit the process
            raise HelperError(left_out("decoding with schemas in the console"))
        began_ms = self._clock.monotonic_ms()
        self._helper.start()
        timeout_ms = START_MS if is_first else call.deadline_ms - self._clock.monotonic_ms()
        (outcome, _), body, _ = self._helper.ask(Message(self._settings), timeout_ms)
        if outcome != Outcome.DONE:
            self._helper.close()
            raise HelperError(body.decode())
        if is_first:
            call.deadline_ms += self._clock.monotonic_ms() - began_ms

    def _reason(self, error: HelperError, if_late: str = _TIMED_OUT) -> str:
        if self._helper.is_interrupted:
            return _CLOSED
        if error.lacks_memory:
            return f"decoding needs more than {MEMORY_BYTES >> 20} MiB of memory"
        return if_late if error.is_late else str(error)


def _refusal(data: bytes) -> str | None:
    if not head(data):
        return NOT_FRAMED
    return f"the data is larger than {MAX_INPUT_BYTES} bytes" if len(data) > MAX_INPUT_BYTES else None
