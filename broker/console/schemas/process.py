"""The helper process of `SchemaWorker`.

The first request's value is the `Settings`. Each later one has a framed key or value to decode as its data, or an
object for `Catalog` as its value. A response's value is an `Outcome` and the number of JSON values in its data.
"""

from __future__ import annotations

import contextlib
import importlib
import json
from enum import IntEnum
from typing import Any, NamedTuple

from odradek.network.inputs.limits import measure
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Parent, run_helper
from odradek.schemas.depth import MAX_DEPTH, TOO_DEEP
from odradek.schemas.errors import RegistryError, SchemaError, UnknownSchemaError
from odradek.schemas.registry.client import HttpRegistry, open_registry
from odradek.schemas.values import ValueDecoder

MAX_RESULT_BYTES = 1 << 20
MAX_RESULT_VALUES = 100_000
MAX_CATALOG_BYTES = 8 << 20
_LIBRARIES = (
    "fastavro",
    "google.protobuf.descriptor_pb2",
    "google.protobuf.json_format",
    "grpc_tools.protoc",
    "odradek.broker.console.schemas.catalog",
    "odradek.schemas.json_schema.validation",
    "re2",
)


class Outcome(IntEnum):
    """How the child process has fared with a request.

    With DONE, the data is the JSON of a `Decoded`, or empty after the settings. Otherwise it is the reason.
    """

    DONE = 0
    BAD_RECORD = 1
    BAD_REGISTRY = 2
    UNKNOWN_SCHEMA = 3


class Settings(NamedTuple):
    """The registry's address and login. They are sent over the socket, so that the password is in no command line."""

    registry: str
    user: str | None
    password: str | None
    ca: str | None


def _response(outcome: Outcome, body: bytes, values: int = 0) -> Message:
    return Message((outcome, values), body)


def _decode(decoder: ValueDecoder, data: bytes) -> Message:
    try:
        decoded = decoder.decode(data)
    except SchemaError as error:
        if isinstance(error.__context__, MemoryError):
            raise MemoryError from None
        if isinstance(error, RegistryError):
            outcome = Outcome.BAD_REGISTRY
        else:
            outcome = (
                Outcome.UNKNOWN_SCHEMA if isinstance(error.__context__, UnknownSchemaError) else Outcome.BAD_RECORD
            )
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


def _look_up(registry: HttpRegistry, request: dict[str, Any]) -> Message:
    from odradek.broker.console.schemas.catalog import Catalog

    response = Catalog(registry.url, registry.user, registry.password, registry.ca_pem).respond(request)
    body = json.dumps(response, separators=(",", ":")).encode()
    if len(body) > MAX_CATALOG_BYTES:
        return _response(Outcome.BAD_RECORD, f"the result is larger than {MAX_CATALOG_BYTES >> 20} MiB".encode())
    return _response(Outcome.DONE, body)


def _load_libraries() -> None:
    """Import the codecs' libraries in advance, since that would otherwise count against the first record's time."""
    for name in _LIBRARIES:
        with contextlib.suppress(ImportError):  # the codec that needs it says so
            importlib.import_module(name)


def _serve(broker: Parent) -> None:
    settings = Settings(*broker.receive().value)
    _load_libraries()
    try:
        registry = open_registry(settings.registry, user=settings.user, password=settings.password, ca=settings.ca)
    except RegistryError as error:
        broker.respond(_response(Outcome.BAD_REGISTRY, str(error).encode()))
        return
    decoder = ValueDecoder(registry)
    broker.respond(_response(Outcome.DONE, b""))
    while True:
        request = broker.receive()
        if request.value is not None and isinstance(registry, HttpRegistry):
            broker.respond(_look_up(registry, request.value))
        else:
            broker.respond(_decode(decoder, request.data))


if __name__ == "__main__":
    run_helper(_serve, is_limited=True)
