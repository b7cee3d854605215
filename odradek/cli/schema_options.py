"""The schema registry options of ``odradek consume`` and ``odradek produce``.

``ODRADEK_SCHEMA_REGISTRY`` only says where the registry is. It takes an option to turn decoding or encoding on, so that
the variable changes no command's output by itself. The schema code is imported only then.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.core import ParameterSource

from odradek.cli._undecodable import Undecodable
from odradek.cli.produce_input import BadLine, Encode
from odradek.client.errors import CommandError

if TYPE_CHECKING:
    from odradek.schemas._identity import Headers
    from odradek.schemas.registry import Registry

Decode = Callable[..., object]
"""Takes a key or value and, optionally, the record's headers. Returns a JSON value. Raises CommandError."""

REGISTRY_VARIABLE = "ODRADEK_SCHEMA_REGISTRY"
PASSWORD_VARIABLE = "ODRADEK_REGISTRY_PASSWORD"

_Command = TypeVar("_Command", bound=Callable[..., Any])
_META = "odradek.schema_options"
_CLIENT_OPTIONS = ("schema_registry", "registry_user", "registry_ca", "registry_context")
_UNDECODED = "omit --decode and --schema-registry to print the raw bytes"
_PARTS = ("key", "value")
_URL_WITH_LOGIN = re.compile(r"https?://[^/,]*@")


def _keep(context: click.Context, parameter: click.Parameter, value: str | None) -> None:
    if value == "":
        raise click.BadParameter("the value must not be empty")
    context.meta.setdefault(_META, {})[parameter.name] = value


def _option(name: str, **settings: Any) -> Any:
    return click.option(name, expose_value=False, callback=_keep, **settings)


def _with_options(command: _Command, registry_help: str, *own: Any) -> _Command:
    options = [
        _option("--schema-registry", metavar="URL|FOLDER", envvar=REGISTRY_VARIABLE, help=registry_help),
        *own,
        _option(
            "--registry-user", metavar="NAME", envvar="ODRADEK_REGISTRY_USER",
            help=f"User for the registry. The password is read from {PASSWORD_VARIABLE}.",
        ),
        _option(
            "--registry-ca", metavar="FILE", envvar="ODRADEK_REGISTRY_CA",
            help="PEM file with the certificate authority of the registry.",
        ),
        _option("--registry-context", metavar="NAME", help="Registry context of the subjects and schema ids."),
    ]  # fmt: skip
    for option in reversed(options):
        command = option(command)
    return command


def decoding_options(command: _Command) -> _Command:
    """Adds the options that `decoders` reads."""
    return _with_options(
        command,
        "Decode Avro, Protobuf and JSON Schema records with this schema registry, or this directory of schemas.",
        _option(
            "--decode",
            type=click.Choice(["value", "key", "both"]),
            help=f"The part to decode, with --schema-registry or {REGISTRY_VARIABLE}. "
            "Default: value if --schema-registry is given, otherwise nothing.",
        ),
    )


def encoding_options(command: _Command) -> _Command:
    """Adds the options that `encoders` reads."""
    own = []
    for part in reversed(_PARTS):
        schema_help = f"Encode each {part} from JSON with this schema. `topic` is the subject TOPIC-{part}."
        message_help = f"Protobuf message type of the {part}s. Default: the first in the schema."
        own.append(_option(f"--{part}-schema", metavar="SUBJECT[:VERSION]|ID|topic", help=schema_help))
        own.append(_option(f"--{part}-message", metavar="NAME", help=message_help))
    registry_help = f"The schema registry, or a directory of schemas. Default: {REGISTRY_VARIABLE}."
    return _with_options(command, registry_help, *own)


def decoders() -> tuple[Decode | None, Decode | None]:
    """For the key and the value; None for a part that is not decoded. Raises CommandError."""
    wanted = _given("decode") or ("value" if _is_on_command_line("schema_registry") else None)
    if wanted is None:
        _refuse_unused("--schema-registry or --decode")
        return None, None
    from odradek.schemas.errors import MissingPackageError, RegistryError
    from odradek.schemas.values import SchemaError, ValueDecoder

    decoder = ValueDecoder(_registry("--decode"))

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


def encoders(topic: str) -> tuple[Encode | None, Encode | None]:
    """For the key and the value; None for a part without a schema. Fetches the schemas. Raises CommandError."""
    if not any(_given(f"{part}_schema") for part in _PARTS):
        _refuse_unused("--value-schema or --key-schema")
    return _encoder(topic, "key"), _encoder(topic, "value")


def _encoder(topic: str, part: str) -> Encode | None:
    option, named, message = f"--{part}-schema", _given(f"{part}_schema"), _given(f"{part}_message")
    if named is None:
        if message is not None:
            raise CommandError(f"--{part}-message needs {option}", exit_code=2)
        return None
    from odradek.schemas.values import RecordError, SchemaError, ValueEncoder, subject_and_version

    subject, version = subject_and_version(named)
    schema: int | str = f"{topic}-{part}:{version}" if subject == "topic" else named
    if re.fullmatch(r"[0-9]{1,10}", named):
        schema = int(named)
    try:
        encoder = ValueEncoder(_registry(option), schema, message)
    except SchemaError as error:
        raise CommandError(f"{option}: {error}") from None

    def encode(value: object) -> bytes:
        try:
            return encoder.encode(value)
        except RecordError as error:
            reason = f"{error}; correct the input, or choose another schema with {option}"
            raise BadLine(f"has a key that {reason}" if part == "key" else reason) from None

    return encode


def _registry(option: str) -> Registry:
    from odradek.schemas.errors import RegistryError
    from odradek.schemas.registry import open_registry

    place = _given("schema_registry")
    if place is None:
        raise CommandError(f"{option} needs --schema-registry or {REGISTRY_VARIABLE}", exit_code=2)
    if _URL_WITH_LOGIN.search(place):
        raise CommandError(
            f"the registry URL must not contain credentials; use --registry-user and {PASSWORD_VARIABLE}", exit_code=2
        )
    if not place.startswith(("http://", "https://")) and not os.path.isdir(place):
        raise CommandError(
            f"the schema registry {place!r} is neither an http:// or https:// URL nor a directory", exit_code=2
        )
    try:
        return open_registry(
            place,
            user=_given("registry_user"),
            password=os.environ.get(PASSWORD_VARIABLE),
            ca=_given("registry_ca"),
            context=_given("registry_context"),
        )
    except RegistryError as error:
        raise CommandError(f"--schema-registry: {error}", exit_code=2) from None


def _refuse_unused(needed: str) -> None:
    for name in _CLIENT_OPTIONS:
        if _is_on_command_line(name):
            raise CommandError(f"--{name.replace('_', '-')} needs {needed}", exit_code=2)


def _given(name: str) -> str | None:
    context = click.get_current_context(silent=True)
    found: str | None = None if context is None else context.meta.get(_META, {}).get(name)
    return found


def _is_on_command_line(name: str) -> bool:
    context = click.get_current_context(silent=True)
    return context is not None and context.get_parameter_source(name) is ParameterSource.COMMANDLINE
