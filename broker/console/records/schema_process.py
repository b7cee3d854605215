"""The child process of `SchemaWorker`, and the messages on the socket that is its standard input.

The first request is the JSON of `Settings`; each later one is a key or value to decode. Responses are JSON, not
pickles, because this process handles untrusted data.
"""

from __future__ import annotations

import json
import os
import resource
import signal
import struct
import sys
from contextlib import suppress
from enum import IntEnum
from typing import BinaryIO, NamedTuple

from odradek.log.helper_process import leave_signals_to_the_broker
from odradek.schemas.depth import MAX_DEPTH, TOO_DEEP, measure
from odradek.schemas.registry import open_registry
from odradek.schemas.values import RegistryError, SchemaError, ValueDecoder

MEMORY_BYTES = 512 << 20
MAX_RESULT_BYTES = 1 << 20
MAX_RESULT_VALUES = 100_000
OUT_OF_MEMORY = 3
"""An exit status."""

REQUEST = struct.Struct(">I")
"""The length of the body."""
RESPONSE = struct.Struct(">BII")
"""The outcome, the number of JSON values in the body, and its length."""

_GRACE_S = 1


class Outcome(IntEnum):
    """With DONE, the body is the JSON of a `Decoded`, or empty after the settings. Otherwise it is the reason."""

    DONE = 0
    BAD_RECORD = 1
    BAD_REGISTRY = 2


class Settings(NamedTuple):
    """Sent over the socket, so that the password is in no command line."""

    registry: str
    user: str | None
    password: str | None
    ca: str | None
    record_ms: int


def _response(outcome: Outcome, body: bytes, values: int = 0) -> bytes:
    return RESPONSE.pack(outcome, values, len(body)) + body


def _decode(decoder: ValueDecoder, data: bytes) -> bytes:
    try:
        decoded = decoder.decode(data)
    except SchemaError as error:
        if isinstance(error.__context__, MemoryError):
            raise MemoryError from None
        outcome = Outcome.BAD_REGISTRY if isinstance(error, RegistryError) else Outcome.BAD_RECORD
        return _response(outcome, str(error).encode())
    depth, values = measure(decoded.value)
    if depth > MAX_DEPTH:
        return _response(Outcome.BAD_RECORD, TOO_DEEP.encode())
    if values > MAX_RESULT_VALUES:
        return _response(Outcome.BAD_RECORD, f"the decoded value has more than {MAX_RESULT_VALUES} elements".encode())
    body = json.dumps(decoded, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
    if len(body) > MAX_RESULT_BYTES:
        return _response(Outcome.BAD_RECORD, f"the decoded value is larger than {MAX_RESULT_BYTES} bytes".encode())
    return _response(Outcome.DONE, body, values)


def _request(requests: BinaryIO) -> bytes:
    """Exits when the broker has closed the socket."""
    head = requests.read(REQUEST.size)
    if len(head) < REQUEST.size:
        sys.exit()
    return requests.read(REQUEST.unpack(head)[0])


def _serve(requests: BinaryIO, responses: BinaryIO) -> None:
    def send(response: bytes) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        responses.write(response)
        responses.flush()

    def set_alarm() -> None:
        # A busy process does not notice that the broker has died. The kernel ends it, even inside compiled code.
        signal.setitimer(signal.ITIMER_REAL, settings.record_ms / 1000 + _GRACE_S)

    settings = Settings(*json.loads(_request(requests)))
    set_alarm()
    try:
        registry = open_registry(settings.registry, user=settings.user, password=settings.password, ca=settings.ca)
    except RegistryError as error:
        send(_response(Outcome.BAD_REGISTRY, str(error).encode()))
        return
    decoder = ValueDecoder(registry)
    send(_response(Outcome.DONE, b""))
    while True:
        data = _request(requests)
        set_alarm()
        send(_decode(decoder, data))


def _limit_resources() -> None:
    for kind, limit in ((resource.RLIMIT_AS, MEMORY_BYTES), (resource.RLIMIT_CORE, 0)):
        with suppress(ValueError, OSError):  # the hard limit is lower already, or the system has no such limit
            resource.setrlimit(kind, (limit, limit))
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])


def main() -> None:
    """Serve the broker until it closes the socket."""
    leave_signals_to_the_broker()
    _limit_resources()
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())  # protoc would quote schemas into the broker's log
    try:
        with suppress(ConnectionError), open(os.dup(0), "rb") as requests, open(os.dup(0), "wb") as responses:
            _serve(requests, responses)
    except MemoryError:
        sys.exit(OUT_OF_MEMORY)


if __name__ == "__main__":
    main()
