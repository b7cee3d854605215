"""Protobuf schemas, given as ``.proto`` text or as a descriptor in base64, and always printed as text.

The registry accepts some text that `protoc` rejects, such as a message with `option map_entry = true`, an undefined
option, a type whose import is missing, or an enum that does not begin with 0. Most such text is stored as it was
sent, and is not normalized.
"""

from __future__ import annotations

import base64
import errno
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool

from odradek.registry.formats.protobuf_text import normalized, proto_text
from odradek.registry.formats.values import MAX_NESTING, TOO_DEEP, InvalidSchemaError, Parsed, Source, in_reference
from odradek.schemas.errors import MissingPackageError, UnsupportedSchemaError
from odradek.schemas.protobuf.dialect import imports_of, outline, tokens_of
from odradek.schemas.protobuf.files import MAIN, is_descriptor, read_files
from odradek.schemas.protobuf.imports import built_in
from odradek.schemas.registry.client import PROTOBUF, Schema

_SERIALIZED_NAME = "default"


class ProtobufSchema:
    """A valid schema. Raises InvalidSchemaError."""

    def __init__(self, source: Source) -> None:
        if not source.text.strip():
            raise InvalidSchemaError("the schema is empty")
        names = {name for name, _ in source.references}
        for name, text in source.references:
            with in_reference(name):
                _check_reference_name(name)
                _check_nesting(text)
        text = source.text
        if is_descriptor(text.strip()):
            # Through its text, so that protoc judges it and both forms of a schema are stored alike.
            text = proto_text(*_compile(source._replace(text=text.strip()))[:2])
        _check_nesting(text)
        self.file, self.pool, is_whole = _compile(source._replace(text=text))
        """The schema's FileDescriptorProto, and a descriptor pool in which its name is MAIN."""
        self._unprintable = None if is_whole else text
        self._faults = [
            f"the schema imports {name}, but has no schema reference with that name"
            for name in imports_of(text)
            if name not in names and built_in(name) is None
        ]

    def printed(self) -> Parsed:
        """Return the schema's printed forms. Text that the descriptor does not hold in full stays as it is."""
        if (text := self._unprintable) is not None:
            return Parsed(text, text, outline=outline(text), faults=tuple(self._faults))
        text = proto_text(normalized(self.file), self.pool)
        return Parsed(proto_text(self.file, self.pool), text, outline=outline(text))

    def serialized(self) -> str:
        """The FileDescriptorProto in base64."""
        file = descriptor_pb2.FileDescriptorProto()
        file.CopyFrom(self.file)
        file.name = _SERIALIZED_NAME
        return base64.b64encode(file.SerializeToString()).decode()


def _check_reference_name(name: str) -> None:
    if name == MAIN or "\\" in name or not name.isprintable() or {"", ".", ".."} & set(name.split("/")):
        raise InvalidSchemaError("the name must be a relative path without '.', '..' or a backslash")


def _check_nesting(text: str) -> None:
    depth = 0
    for token in tokens_of(text):
        depth += (token in "{<") - (token in "}>")
        if depth > MAX_NESTING:
            raise InvalidSchemaError(TOO_DEEP)


def _compile(source: Source) -> tuple[Any, Any, bool]:
    try:
        files, is_whole = read_files(Schema(0, PROTOBUF, source.text, source.references))
    except MissingPackageError:
        raise
    except UnsupportedSchemaError as error:
        raise InvalidSchemaError(str(error).replace("schema 0", "the schema", 1)) from None
    except OSError as error:
        if error.errno not in (errno.EEXIST, errno.EISDIR, errno.ENOTDIR, errno.ENAMETOOLONG):
            raise
        raise InvalidSchemaError(f"the names of the references cannot be file names: {error.strerror}") from None
    pool = descriptor_pool.DescriptorPool()
    try:
        for each in files:
            pool.Add(each)
    except TypeError as error:
        raise InvalidSchemaError(f"the schema is not a valid Protobuf file: {error}") from None
    return next(each for each in files if each.name == MAIN), pool, is_whole
