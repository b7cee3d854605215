"""The child process of `SchemaWorker`, and the messages on the socket that is its standard input.

The first request is the JSON of `Settings`; each later one is a framed key or value to decode, or a JSON object for
`Catalog`. Responses are JSON, not pickles, because this process handles untrusted data.
"""

from __future__ import annotations

import contextlib
import importlib
import json
import struct
from enum import IntEnum
from typing import BinaryIO, NamedTuple

from odradek.network.inputs.limits import measure
from odradek.platform.limited_process import (
    read_request,
    respond,
    run_limited,
    set_alarm,
)
from odradek.schemas.depth import MAX_DEPTH, TOO_DEEP
from odradek.schemas.errors import RegistryError, SchemaError
from odradek.schemas.registry.client import HttpRegistry, open_registry
from odradek.schemas.values import ValueDecoder

MAX_RESULT_BYTES = 1 << 20
MAX_RESULT_VALUES = 100_000
MAX_CATALOG_BYTES = 8 << 20
START_MS = 60_000
"""How long the process may take to become ready."""
_LIBRARIES = (
    "fastavro",
    "google.protobuf.descriptor_pb2",
    "google.protobuf.json_format",
    "grpc_tools.protoc",
    "odradek.broker.console.schemas.catalog",
    "odradek.schemas.json_schema.validation",
    "re2",
)

RESPONSE = struct.Struct(">BII")
"""The outcome, the number of JSON values in the body, and its length."""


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


def _look_up(registry: HttpRegistry, request: bytes) -> bytes:
    from odradek.broker.console.schemas.catalog import Catalog

    response = Catalog(registry.url, registry.user, registry.password, registry.ca_pem).respond(json.loads(request))
    body = json.dumps(response, separators=(",", ":")).encode()
    if len(body) > MAX_CATALOG_BYTES:
        return _response(Outcome.BAD_RECORD, f"the result is larger than {MAX_CATALOG_BYTES >> 20} MiB".encode())
    return _response(Outcome.DONE, body)


def _load_libraries() -> None:
    """The codecs import these at their first use, which would count against that record's time."""
    for name in _LIBRARIES:
        with contextlib.suppress(ImportError):  # the codec that needs it says so
            importlib.import_module(name)


def _serve(requests: BinaryIO, responses: BinaryIO) -> None:
    settings = Settings(*json.loads(read_request(requests)))
    set_alarm(START_MS)
    _load_libraries()
    try:
        registry = open_registry(settings.registry, user=settings.user, password=settings.password, ca=settings.ca)
    except RegistryError as error:
        respond(responses, _response(Outcome.BAD_REGISTRY, str(error).encode()))
        return
    decoder = ValueDecoder(registry)
    respond(responses, _response(Outcome.DONE, b""))
    while True:
        data = read_request(requests)
        set_alarm(settings.record_ms)
        if data.startswith(b"{") and isinstance(registry, HttpRegistry):
            respond(responses, _look_up(registry, data))
        else:
            respond(responses, _decode(decoder, data))


def main() -> None:
    """Serve the broker until it closes the socket."""
    run_limited(_serve)


if __name__ == "__main__":
    main()
