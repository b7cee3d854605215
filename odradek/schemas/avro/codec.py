"""Avro payloads to and from their JSON form, which docs/command-line/schemas.md describes."""

from __future__ import annotations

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


class AvroCodec:
    """For one schema, or a `part` of it. Raises UnsupportedSchemaError."""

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

    def decode(self, payload: bytes) -> Any:
        """Raises RecordError."""
        payload = with_length(self._root, payload)
        check_payload(self._id, self._root, payload)
        try:
            return read_payload(self._id, self._reading.parsed, payload, lambda top: to_json(self._root, top["value"]))
        except RecordError as error:
            if self._reading.is_cut and isinstance(error.__context__, IndexError):
                raise RecordError(f"schema {self._id}: the payload is corrupt, or {TOO_DEEP}") from None
            raise

    def encode(self, value: Any) -> bytes:
        """Raises RecordError."""
        import fastavro

        stream = io.BytesIO()
        datum = self._from_json(self._root, value, (), is_default=False)
        if self._root.kind == "bytes":  # see `with_length`
            return bytes(datum)
        try:
            fastavro.schemaless_writer(stream, self._writing.parsed, {"value": datum})
        except Exception as error:  # fastavro parses some invalid schemas, such as a union inside a union
            raise RecordError(f"{type(error).__name__} {error}") from None
        return stream.getvalue()

    def _from_json(self, avro: AvroType, value: Any, path: Path, is_default: bool) -> Any:
        if avro.kind in SCALARS:
            try:
                return scalar_from_json(avro, value, is_default=is_default)
            except ValueError as error:
                raise _mismatch(path, str(error)) from None
        if avro.kind == "union":
            return self._union(avro, value, path, is_default)
        if len(path) >= MAX_DEPTH:
            raise RecordError(TOO_DEEP)
        if avro.kind == "array" and isinstance(value, list):
            return [self._from_json(avro.children[0], each, (*path, at), is_default) for at, each in enumerate(value)]
        if avro.kind == "array" or not isinstance(value, dict):
            raise _mismatch(path, f"expected {avro.name}, got {shown(value)}")
        if avro.kind == "record":
            return self._record(avro, value, path, is_default)
        element = avro.children[0]
        return {
            self._from_json(_STRING, key, path, is_default): self._from_json(element, each, (*path, key), is_default)
            for key, each in value.items()
        }

    def _record(self, avro: AvroType, value: dict[str, Any], path: Path, is_default: bool) -> dict[str, Any]:
        if unknown := value.keys() - {each.name for each in avro.fields}:
            raise _mismatch(path, f"{avro.name} has no field {shown(min(unknown))}")
        record = {}
        for name, kind, _, default in avro.fields:
            if name in value:
                record[name] = self._from_json(kind, value[name], (*path, name), is_default)
            elif default is NO_DEFAULT:
                raise _mismatch((*path, name), "the field is missing and has no default")
            else:
                record[name] = self._from_json(kind, default, (*path, name), is_default=True)
        return record

    def _union(self, union: AvroType, value: Any, path: Path, is_default: bool) -> tuple[str, Any]:
        branches = union.children if value is None else union.members
        names = ", ".join(each.name for each in union.children)
        if isinstance(value, dict) and not is_default:
            named = _named_branch(union, value)
            if named is not None:
                branches, value = [named], value[named.name]
            elif is_tagged(union):  # trying each branch would take exponential time in a recursive schema
                raise _mismatch(path, f'expected {{"BRANCH": value}} with one of the branches {names}')
        for branch in branches:
            try:
                return self._writing.branch_name(branch), self._from_json(branch, value, path, is_default)
            except RecordError:
                if len(branches) == 1:
                    raise
        raise _mismatch(path, f"expected one of {names}, got {shown(value)}")


_STRING = AvroType("string")


def _named_branch(union: AvroType, value: dict[str, Any]) -> AvroType | None:
    """The branch that ``{"NAME": value}`` selects, unless the object could be the bare value of an optional type."""
    branch = next((each for each in union.members if len(value) == 1 and each.name in value), None)
    if branch is None or is_tagged(union):
        return branch
    return None if branch.kind == "map" or any(each.name == branch.name for each in branch.fields) else branch


def _mismatch(path: Path, reason: str) -> RecordError:
    place = "".join(f"[{each}]" if isinstance(each, int) else f".{each}" for each in path).removeprefix(".")
    return RecordError(f"{place}: {reason}" if place else reason)
