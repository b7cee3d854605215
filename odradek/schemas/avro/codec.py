"""Avro payloads to and from their JSON form, which docs/command-line/schemas.md describes."""

from __future__ import annotations

import enum
import io
from typing import Any

from odradek.schemas.avro.checks import check_payload
from odradek.schemas.avro.scalars import scalar_from_json, shown
from odradek.schemas.avro.schema import parse_avro, read_payload
from odradek.schemas.avro.tree import NO_DEFAULT, SCALARS, AvroType, avro_type
from odradek.schemas.avro.values import to_json, with_length
from odradek.schemas.avro.wire import ReadingSchema, WritingSchema, is_tagged
from odradek.schemas.depth import MAX_DEPTH, TOO_DEEP
from odradek.schemas.errors import RecordError, UnsupportedSchemaError
from odradek.schemas.registry.client import Schema

Path = tuple[str | int, ...]


class _Form(enum.Enum):
    """Decides what ``{"map": {...}}`` is for an optional map, and the like for a record with a field of its name."""

    OWN = enum.auto()
    """The bare value, as `decode` gives it."""
    AVRO = enum.auto()
    """A branch and its value, as in Avro's JSON encoding."""
    DEFAULT = enum.auto()
    """A default in a schema, which never names a branch."""


class AvroCodec:
    """Decodes and encodes the payloads of one schema, or of a `part` of it. Raises UnsupportedSchemaError."""

    def __init__(self, schema: Schema, part: AvroType | None = None) -> None:
        self._id = schema.id
        try:
            self._root = part or avro_type(*parse_avro(schema))
            self._reading = ReadingSchema(self._root)
            self._writing = WritingSchema(self._root)
        except RecursionError:
            raise UnsupportedSchemaError(f"schema {schema.id} is nested too deeply") from None
        except (ValueError, TypeError) as error:
            raise UnsupportedSchemaError(f"schema {schema.id} is not supported: {error}") from None

    @property
    def takes_arrays(self) -> bool:
        branches = self._root.children if self._root.kind == "union" else (self._root,)
        return any(each.kind == "array" for each in branches)

    def decode(self, payload: bytes) -> Any:
        """Return the JSON form of a payload. Raises RecordError."""
        payload = with_length(self._root, payload)
        check_payload(self._id, self._root, payload)
        try:
            return read_payload(self._id, self._reading.parsed, payload, lambda top: to_json(self._root, top["value"]))
        except RecordError as error:
            if self._reading.is_cut and isinstance(error.__context__, IndexError):
                raise RecordError(f"schema {self._id}: the payload is corrupt, or {TOO_DEEP}") from None
            raise

    def encode(self, value: Any) -> bytes:
        """Return the payload of a value in its JSON form. Raises RecordError."""
        import fastavro

        stream = io.BytesIO()
        try:
            datum = self._from_json(self._root, value, (), _Form.OWN)
        except RecordError:  # the whole value again, because trying both at each union would take exponential time
            datum = self._from_json(self._root, value, (), _Form.AVRO)
        if self._root.kind == "bytes":  # see `with_length`
            return bytes(datum)
        try:
            fastavro.schemaless_writer(stream, self._writing.parsed, {"value": datum})
        except Exception as error:  # fastavro parses some invalid schemas, such as a union inside a union
            raise RecordError(f"{type(error).__name__} {error}") from None
        return stream.getvalue()

    def _from_json(self, avro: AvroType, value: Any, path: Path, form: _Form) -> Any:
        if avro.kind in SCALARS:
            try:
                return scalar_from_json(avro, value, is_default=form is _Form.DEFAULT)
            except ValueError as error:
                raise _mismatch(path, str(error)) from None
        if avro.kind == "union":
            return self._union(avro, value, path, form)
        if len(path) >= MAX_DEPTH:
            raise RecordError(TOO_DEEP)
        if avro.kind == "array" and isinstance(value, list):
            return [self._from_json(avro.children[0], each, (*path, at), form) for at, each in enumerate(value)]
        if avro.kind == "array" or not isinstance(value, dict):
            raise _mismatch(path, f"expected {avro.name}, got {shown(value)}")
        if avro.kind == "record":
            return self._record(avro, value, path, form)
        element = avro.children[0]
        return {
            self._from_json(_STRING, key, path, form): self._from_json(element, each, (*path, key), form)
            for key, each in value.items()
        }

    def _record(self, avro: AvroType, value: dict[str, Any], path: Path, form: _Form) -> dict[str, Any]:
        if unknown := value.keys() - {each.name for each in avro.fields}:
            raise _mismatch(path, f"{avro.name} has no field {shown(min(unknown))}")
        record = {}
        for name, kind, _, default in avro.fields:
            if name in value:
                record[name] = self._from_json(kind, value[name], (*path, name), form)
            elif default is NO_DEFAULT:
                raise _mismatch((*path, name), "the field is missing and has no default")
            else:
                record[name] = self._from_json(kind, default, (*path, name), _Form.DEFAULT)
        return record

    def _union(self, union: AvroType, value: Any, path: Path, form: _Form) -> tuple[str, Any]:
        branches = union.children if value is None else union.members
        names = ", ".join(each.name for each in union.children)
        if isinstance(value, dict) and form is not _Form.DEFAULT:
            named = _named_branch(union, value, form)
            if named is not None:
                branches, value = [named], value[named.name]
            elif is_tagged(union):  # trying each branch would take exponential time in a recursive schema
                raise _mismatch(path, f'expected {{"BRANCH": value}} with one of the branches {names}')
        for branch in branches:
            try:
                return self._writing.branch_name(branch), self._from_json(branch, value, path, form)
            except RecordError:
                if len(branches) == 1:
                    raise
        raise _mismatch(path, f"expected one of {names}, got {shown(value)}")


_STRING = AvroType("string")


def _named_branch(union: AvroType, value: dict[str, Any], form: _Form) -> AvroType | None:
    """The branch that ``{"NAME": value}`` selects, unless the object could be the bare value of an optional type."""
    branch = next((each for each in union.members if len(value) == 1 and each.name in value), None)
    if branch is None or is_tagged(union) or (form is _Form.AVRO and isinstance(value[branch.name], dict)):
        return branch
    return None if branch.kind == "map" or any(each.name == branch.name for each in branch.fields) else branch


def _mismatch(path: Path, reason: str) -> RecordError:
    place = "".join(f"[{each}]" if isinstance(each, int) else f".{each}" for each in path).removeprefix(".")
    return RecordError(f"{place}: {reason}" if place else reason)
