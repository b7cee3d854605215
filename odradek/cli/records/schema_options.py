"""The schema registry options of ``odradek consume`` and ``odradek produce``.

``ODRADEK_SCHEMA_REGISTRY`` and a client file only say where the registry is. It takes an option to turn decoding or
encoding on, so that they change no command's output by themselves. The schema code is imported only then. The exception
is input that has fields, such as the rows of a file, to which the topic's subjects apply.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.core import ParameterSource

from odradek.cli.records.produce_input import BadLine, Encode
from odradek.cli.records.undecodable import Undecodable
from odradek.cli.schemas.registry_options import (
    REGISTRY_VARIABLE,
    admin_of,
    chosen_registry,
    given,
    kept_option,
    optional_registry,
    registry_options,
)
from odradek.client.errors import CommandError

if TYPE_CHECKING:
    from odradek.schemas.identity import Headers
    from odradek.schemas.registry.client import Registry, Schema

Decode = Callable[..., object]
"""Takes a key or value and, optionally, the record's headers. Returns a JSON value. Raises CommandError."""

_Command = TypeVar("_Command", bound=Callable[..., Any])
_CLIENT_OPTIONS = ("schema_registry", "registry_user", "registry_ca", "registry_context")
_UNDECODED = "omit --decode and --schema-registry to print the raw bytes"
_PARTS = ("key", "value")
_ID = re.compile(r"[0-9]{1,10}")


@dataclasses.dataclass(frozen=True)
class Encoder:
    """An `Encode` with its schema and Protobuf message, and whether that is a schema of arrays."""

    encode: Encode
    describes_arrays: bool
    schema: Schema
    message: str | None
    is_implied: bool = False
    """Whether the topic's subject has given the schema, without an option."""

    def __call__(self, value: object) -> bytes:
        return self.encode(value)


def decoding_options(command: _Command) -> _Command:
    """Adds the options that `decoders` reads."""
    return registry_options(
        command,
        "Decode Avro, Protobuf and JSON Schema records with this schema registry, or this directory of schemas.",
        kept_option(
            "--decode",
            type=click.Choice(["value", "key", "both"]),
            help=f"The part to decode, with --schema-registry, {REGISTRY_VARIABLE}, or the registry of the client file "
            "or of a dev cluster. Default: value if --schema-registry is given, otherwise nothing.",
        ),
    )


def encoding_options(command: _Command) -> _Command:
    """Adds the options that `encoders` reads."""
    own = []
    for part in reversed(_PARTS):
        schema_help = f"Encode each {part} from JSON with this schema. `topic` is the subject TOPIC-{part}."
        message_help = f"Protobuf message type of the {part}s. Default: the first in the schema."
        own.append(kept_option(f"--{part}-schema", metavar="SUBJECT[:VERSION]|ID|topic", help=schema_help))
        file_help = f"Register this schema under --{part}-schema (default: TOPIC-{part}), and encode with it."
        own.append(kept_option(f"--{part}-schema-file", metavar="FILE", help=file_help))
        own.append(kept_option(
            f"--{part}-reference", metavar="NAME=SUBJECT[:VERSION]", multiple=True,
            help=f"A registered schema that --{part}-schema-file uses. Repeatable.",
        ))  # fmt: skip
        own.append(kept_option(f"--{part}-message", metavar="NAME", help=message_help))
    registry_help = (
        f"The schema registry, or a directory of schemas. Default: {REGISTRY_VARIABLE}, the client file's, a dev "
        "cluster's."
    )
    return registry_options(command, registry_help, *own)


def decoders() -> tuple[Decode | None, Decode | None]:
    """Return the decoders of the key and the value, or None for a part that is not decoded. Raises CommandError."""
    wanted = given("decode") or ("value" if _is_on_command_line("schema_registry") else None)
    if wanted is None:
        _refuse_unused("--schema-registry or --decode")
        return None, None
    from odradek.schemas.errors import MissingPackageError, RegistryError, SchemaError
    from odradek.schemas.values import ValueDecoder

    decoder = ValueDecoder(chosen_registry("--decode"))

    def for_part(part: str) -> Decode | None:
        def decode(data: bytes, headers: Headers = ()) -> object:
            try:
                return decoder.decode(data, headers, part).value
            except (MissingPackageError, RegistryError) as error:
                raise CommandError(f"cannot decode the {part}: {error}; {_UNDECODED}") from None
            except SchemaError as error:
                raise Undecodable(f"cannot decode the {part}: {error}") from None

        return decode if wanted in (part, "both") else None

    return for_part("key"), for_part("value")


def encoders(topic: str, implied: Collection[str] = ()) -> tuple[Encoder | None, Encoder | None]:
    """Return the encoders of the key and the value, or None for a part without a schema.

    An `implied` part needs no option if the topic has a subject for it. It fetches or registers the schemas. Raises
    CommandError.
    """
    options = {part: _schema_option(part) for part in _PARTS}
    options |= {part: f"--{part}-schema" for part in implied if not options[part] and _has_subject(topic, part)}
    if not any(options.values()):
        _refuse_unused("--value-schema or --key-schema")
        return None, None
    files = {part: _schema_file(part) for part in _PARTS}  # both are read before either is registered
    registry = chosen_registry(next(filter(None, options.values())))
    key, value = (
        None if option is None else _encoder(registry, topic, part, option, files[part])
        for part, option in options.items()
    )
    return key, value


def has_schema(part: str) -> bool:
    """Whether the keys or values are encoded. Raises CommandError."""
    return _schema_option(part) is not None


def _has_subject(topic: str, part: str) -> bool:
    from odradek.schemas.errors import SchemaError
    from odradek.schemas.registry.lookups import subject_schema

    try:
        return (registry := optional_registry()) is not None and subject_schema(registry, topic, part) is not None
    except SchemaError as error:
        raise CommandError(f"cannot look up the subject {topic}-{part}: {error}") from None


def _schema_option(part: str) -> str | None:
    """The option that gives the part its schema."""
    if given(f"{part}_schema_file"):
        return f"--{part}-schema-file"
    if given(f"{part}_reference"):
        raise CommandError(f"--{part}-reference needs --{part}-schema-file", exit_code=2)
    if given(f"{part}_schema"):
        return f"--{part}-schema"
    if given(f"{part}_message"):
        raise CommandError(f"--{part}-message needs --{part}-schema", exit_code=2)
    return None


def _schema_file(part: str) -> dict[str, Any] | None:
    if (file := given(f"{part}_schema_file")) is None:
        return None
    from odradek.cli.schemas.files import read_schema
    from odradek.schemas.registry.subjects import subject_and_version

    named = given(f"{part}_schema") or "topic"
    if _ID.fullmatch(named) or subject_and_version(named)[0] != named:
        raise CommandError(f"with --{part}-schema-file, --{part}-schema must be a subject alone", exit_code=2)
    if file == "-":
        raise CommandError(f"--{part}-schema-file cannot be standard input", exit_code=2)
    return read_schema(file, None)


def _encoder(registry: Registry, topic: str, part: str, option: str, content: dict[str, Any] | None) -> Encoder:
    from odradek.cli.schemas.files import reference_advice, with_references
    from odradek.schemas.errors import RecordError, SchemaError, UnsupportedSchemaError
    from odradek.schemas.registry.admin import INVALID_SCHEMA, RefusedError
    from odradek.schemas.registry.subjects import qualified, subject_and_version
    from odradek.schemas.values import ValueEncoder

    named = given(f"{part}_schema") or "topic"
    subject, version = subject_and_version(named)
    subject = f"{topic}-{part}" if subject == "topic" else subject
    schema: int | str = int(named) if _ID.fullmatch(named) else f"{subject}:{version}"
    try:
        if content is not None:
            admin = admin_of(registry)
            content = with_references(admin, content, given(f"{part}_reference"))
            schema = admin.register(subject, content)
            registry = dataclasses.replace(admin, subject=qualified(subject, admin.subject or ""))  # ids are by context
        encoder = ValueEncoder(registry, schema, given(f"{part}_message"))
    except SchemaError as error:
        is_refused = isinstance(error, RefusedError) and error.code == INVALID_SCHEMA
        advice = ""
        if content is not None and (is_refused or isinstance(error, UnsupportedSchemaError)):
            advice = reference_advice(given(f"{part}_schema_file"), content, f"--{part}-reference")
        raise CommandError(f"{option}: {error}{advice}") from None

    def encode(value: object) -> bytes:
        try:
            return encoder.encode(value)
        except RecordError as error:
            reason = f"{error}; correct the input, or choose another schema with {option}"
            raise BadLine(f"has a key that {reason}" if part == "key" else reason) from None

    return Encoder(encode, encoder.describes_arrays(), encoder.schema, given(f"{part}_message"), not has_schema(part))


def _refuse_unused(needed: str) -> None:
    for name in _CLIENT_OPTIONS:
        if _is_on_command_line(name):
            raise CommandError(f"--{name.replace('_', '-')} needs {needed}", exit_code=2)


def _is_on_command_line(name: str) -> bool:
    context = click.get_current_context(silent=True)
    return context is not None and context.get_parameter_source(name) is ParameterSource.COMMANDLINE
