"""Finds or registers the schema that a column is written with."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from typing import Any

import pyarrow as pa
from pyspark.sql import types

from odradek.schemas._admin import RefusedError, RegistryAdmin
from odradek.schemas.errors import RegistryError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.registry import AVRO, JSON, PROTOBUF, FolderRegistry, Registry, Schema
from odradek.spark_jobs.compat import _arrow_type
from odradek.spark_jobs.schemas._carried import check_carried
from odradek.spark_jobs.schemas._encoding.derived import derived_schema
from odradek.spark_jobs.schemas._encoding.values import in_field
from odradek.spark_jobs.schemas._encoding.work import writer

_SCALARS = (
    types.NullType, types.BooleanType, types.NumericType, types.StringType, types.BinaryType, types.DateType,
    types.TimestampType, types.TimestampNTZType,
)  # fmt: skip


@dataclass(frozen=True)
class Choice:
    """The arguments of ``to_schema_registry`` that name a schema. Raises ValueError if they contradict each other."""

    subject: str | None
    version: str
    schema_id: int | None
    text: str | None
    format: str | None
    register: bool
    message: str | None

    def __post_init__(self) -> None:
        if (self.subject is None) == (self.schema_id is None):
            raise ValueError("specify the schema with either subject or schema_id")
        if (self.text is not None or self.register) and (self.subject is None or self.version != "latest"):
            raise ValueError("schema and register=True need a subject, and neither version nor schema_id")
        if self.format is not None and self.format.upper() not in (AVRO, PROTOBUF, JSON):
            raise ValueError(f"format is {self.format!r}; expected avro, protobuf or json")
        if not isinstance(self.text, str | None):
            raise ValueError(f"schema must be the schema's text, not a {type(self.text).__name__}")
        if self.text is not None and not self.text.strip():
            raise ValueError("schema is empty; omit it to derive one from the column")

    def schema(self, registry: Registry, column: pa.DataType) -> Schema:
        """One that the column's type fits. Raises RegistryError and UnsupportedSchemaError."""
        if self.schema_id is not None:
            found = registry.by_id(self.schema_id)
        elif self.text is None and not self.register:
            found = registry.by_subject(str(self.subject), self.version)
        else:
            found = self._with_text(registry, self._wanted(registry, column), column)
        if self.format is not None and found.kind != self.format.upper():
            raise UnsupportedSchemaError(f"format is {self.format!r}, but schema {found.id} is {found.kind}")
        writer(found, column, self.message)
        return found

    def _wanted(self, registry: Registry, column: pa.DataType) -> Schema:
        """The given or derived text, by default in the subject's format. It has no id yet."""
        previous = None
        with contextlib.suppress(UnknownSchemaError):
            previous = registry.by_subject(str(self.subject), "latest")
        kind = self.format.upper() if self.format else previous.kind if previous else AVRO
        if self.text is not None:
            return Schema(0, kind, self.text.removeprefix("\ufeff"))
        try:
            return Schema(0, kind, derived_schema(kind, column, previous))
        except ValueError as error:
            raise UnsupportedSchemaError(f"no schema can be derived from the column: {error}") from None

    def _with_text(self, registry: Registry, wanted: Schema, column: pa.DataType) -> Schema:
        subject = str(self.subject)
        if isinstance(registry, FolderRegistry):
            for each in map(registry.by_id, registry.subjects.get(subject, ())):
                if (each.kind, each.text.strip()) == (wanted.kind, wanted.text.strip()):
                    return each
            raise RegistryError(f"the folder has no version of {subject} with this schema; registering needs a URL")
        admin, content = RegistryAdmin(**vars(registry)), {"schema": wanted.text, "schemaType": wanted.kind}
        try:
            if (found := admin.look_up(subject, content)) is not None:
                return registry.by_id(found.id)
            if not self.register:
                raise UnknownSchemaError(f"{subject} has no version with this schema; pass register=True to add it")
            self._check_fit(wanted, column)
            return registry.by_id(admin.register(subject, content))
        except RefusedError as error:
            raise RegistryError(f"the registry refused the schema for the subject {subject}: {error}") from None

    def _check_fit(self, wanted: Schema, column: pa.DataType) -> None:
        """A schema that does not fit is not registered."""
        try:
            writer(wanted, column, self.message)
        except UnsupportedSchemaError as error:
            if (reason := str(error).removeprefix(f"schema {wanted.id} ")) == str(error):
                raise
            cure = "" if self.format else "; for a text of another kind, set format"
            raise UnsupportedSchemaError(f"the text {reason}{cure}") from None


def column_type(kind: Any) -> pa.DataType:
    """The Arrow type of a Spark type. Raises UnsupportedSchemaError for one that no format has."""
    try:
        _check(kind)
    except ValueError as error:
        raise UnsupportedSchemaError(f"the column cannot be encoded: {error}") from None
    found = _arrow_type(kind)
    check_carried("the column", found)
    return found


def _check(kind: Any) -> None:
    """Arrow would show a variant, for one, as the struct that stores it."""
    if isinstance(kind, types.StructType):
        for each in kind.fields:
            with in_field(each.name):
                _check(each.dataType)
    elif isinstance(kind, types.MapType):
        _check(kind.keyType)
        _check(kind.valueType)
    elif isinstance(kind, types.ArrayType):
        _check(kind.elementType)
    elif not isinstance(kind, _SCALARS):
        raise ValueError(f"the type {kind.simpleString()} is not supported; cast it")
