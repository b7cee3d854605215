"""A compiled Protobuf schema and the messages in it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from odradek.schemas.errors import UnsupportedSchemaError, missing
from odradek.schemas.protobuf.dialect import declared_paths, spells_map_entries
from odradek.schemas.protobuf.files import MAIN, files_of, is_descriptor
from odradek.schemas.registry.client import Schema


def compile_schema(schema: Schema) -> Any:
    """The descriptor of a schema's file, in a pool of its own. Raises UnsupportedSchemaError."""
    try:
        from google.protobuf import descriptor_pool
    except ImportError:
        raise missing("protobuf") from None
    files = files_of(schema)
    pool = descriptor_pool.DescriptorPool()
    try:
        for each in files:
            pool.Add(each)
        return pool.FindFileByName(MAIN)
    except (KeyError, TypeError) as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is incomplete or invalid: {error}") from None


def message_paths(schema: Schema, file: Any) -> dict[str, tuple[int, ...]]:
    """The path in the frame for each message of a compiled schema, by full name."""
    found = _names(file, entries=is_descriptor(schema.text))
    # A spelled map entry counts where the text has it, while protoc puts it where the field is.
    declared = declared_paths(schema.text) if spells_map_entries(schema.text) else {}
    return {name: declared.get(name.removeprefix(f"{file.package}."), path) for name, path in found.items()}


def messages_by_path(schema: Schema, file: Any) -> dict[tuple[int, ...], str]:
    """The full name of the message that each path in a frame stands for.

    A registry returns text also for a registered descriptor, so the writer may have counted map entries. Such a path
    is accepted unless the text has another message at it.
    """
    own = message_paths(schema, file)
    with_entries = {path: name for name, path in _names(file, entries=True).items() if name in own}
    return with_entries | {path: name for name, path in own.items()}


def chosen_message(schema: Schema, file: Any, message: str | None) -> str:
    """The full name `message`, or that of the first message of the file. Raises UnsupportedSchemaError."""
    names = list(_names(file))
    if message is None:
        message = names[0] if names else ""
    if message not in names:
        raise UnsupportedSchemaError(f"schema {schema.id} has no message {message}; it has {', '.join(names)}")
    return message


def _names(file: Any, *, entries: bool = False) -> dict[str, tuple[int, ...]]:
    """All messages of a file by full name, with their paths.

    Confluent's serializer for Java, which registers the text, counts the messages that the text declares; with
    ``entries`` those are counted too that protoc makes of maps, as the serializers do which register a descriptor.
    """
    from google.protobuf import descriptor_pb2

    found: dict[str, tuple[int, ...]] = {}

    def add(messages: Iterable[Any], outer: str, within: tuple[int, ...]) -> None:
        counted = (each for each in messages if entries or not each.options.map_entry)
        for number, each in enumerate(counted):
            name = f"{outer}{each.name}"
            found[name] = (*within, number)
            add(each.nested_type, f"{name}.", found[name])

    text = descriptor_pb2.FileDescriptorProto()
    file.CopyToProto(text)
    add(text.message_type, f"{text.package}." if text.package else "", ())
    return found
