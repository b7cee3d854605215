"""Finds or registers the schema that a column is written with."""

from __future__ import annotations

import contextlib
import functools
import logging
from dataclasses import dataclass
from decimal import Decimal

import numpy as np
import pyarrow as pa

from odradek.frames.schemas.columnar.arrays import assembled, collection, numbers, of_values
from odradek.frames.schemas.encoding import values as v
from odradek.frames.schemas.encoding.derived import derived_schema, next_schema
from odradek.frames.schemas.encoding.derived.earlier import Earlier
from odradek.frames.schemas.encoding.encoder import writer
from odradek.frames.schemas.encoding.json_text import undeclared_properties
from odradek.schemas.errors import RegistryError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.protobuf.schema import chosen_message, compile_schema
from odradek.schemas.registry.admin import RefusedError, RegistryAdmin
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, FolderRegistry, Registry, Schema

logger = logging.getLogger("frames.schemas.encoding.choice")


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
        """Find or register the chosen schema, and check that the column's type fits it.

        Raises RegistryError and UnsupportedSchemaError.
        """
        if self.schema_id is not None:
            found = registry.by_id(self.schema_id)
        elif self.text is None and not self.register:
            found = registry.by_subject(str(self.subject), self.version)
        else:
            try:
                found = self._with_text(registry, column)
            except RefusedError as error:
                raise RegistryError(
                    f"the registry refused the schema for the subject {self.subject}: {error}"
                ) from None
        if self.format is not None and found.kind != self.format.upper():
            raise UnsupportedSchemaError(f"format is {self.format!r}, but schema {found.id} is {found.kind}")
        check_column(found, column, self.message)
        return found

    def _with_text(self, registry: Registry, column: pa.DataType) -> Schema:
        """Find or register the given or derived text, which by default is in the subject's format."""
        subject, previous = str(self.subject), None
        with contextlib.suppress(UnknownSchemaError):
            previous = registry.by_subject(subject, "latest")
        kind = self.format.upper() if self.format else previous.kind if previous else AVRO
        if self.text is not None:
            return self._registered(registry, Schema(0, kind, self.text.removeprefix("\ufeff")), column)
        try:
            # A job keeps the version that it has been writing, whatever the other versions say.
            if found := _look_up(registry, subject, Schema(0, kind, derived_schema(kind, column, previous))):
                return found
            may_widen = kind == PROTOBUF and previous is not None and _is_unchecked(registry, subject)
            last = _last_derived(registry.place, subject, previous, kind, column, may_widen)
            if last and (found := _look_up(registry, subject, last[0])):
                return found
            versions = _versions(registry, subject) if previous else []  # a deleted subject starts afresh
            wanted = next_schema(kind, column, versions, may_widen=may_widen)
        except ValueError as error:
            raise UnsupportedSchemaError(f"no schema can be derived from the column: {error}") from None
        last[:] = [wanted]
        return wanted if any(wanted is each.part for each in versions) else self._registered(registry, wanted, column)

    def _registered(self, registry: Registry, wanted: Schema, column: pa.DataType) -> Schema:
        subject = str(self.subject)
        if found := _look_up(registry, subject, wanted):
            return found
        if isinstance(registry, FolderRegistry):
            raise RegistryError(f"the folder has no version of {subject} with this schema; registering needs a URL")
        if not self.register:
            raise UnknownSchemaError(f"{subject} has no version with this schema; pass register=True to add it")
        self._check_fit(wanted, column)
        return registry.by_id(RegistryAdmin(**vars(registry)).register(subject, _content(wanted)))

    def _check_fit(self, wanted: Schema, column: pa.DataType) -> None:
        """Raise UnsupportedSchemaError unless the column fits a schema that is about to be registered."""
        try:
            writer(wanted, column, self.message)
            if wanted.kind == PROTOBUF and column == pa.null():  # no writer has been planned
                chosen_message(wanted, compile_schema(wanted), self.message)
        except UnsupportedSchemaError as error:
            if (reason := str(error).removeprefix(f"schema {wanted.id} ")) == str(error):
                raise
            cure = "" if self.format else "; for a text of another kind, set format"
            raise UnsupportedSchemaError(f"the text {reason}{cure}") from None


def _is_unchecked(registry: Registry, subject: str) -> bool:
    """Whether the subject's compatibility level is known to be NONE."""
    if isinstance(registry, FolderRegistry):
        return False
    try:
        return RegistryAdmin(**vars(registry)).config(subject, inherited=True).get("compatibility") == "NONE"
    except RegistryError:  # a user who may register need not be allowed to read the level
        return False


@functools.lru_cache(maxsize=256)
def _last_derived(*key: object) -> list[Schema]:
    """Return the cached list that holds the last schema derived for a key, if there is one.

    It keeps a ``foreachBatch`` function from reading all versions for every batch.
    """
    return []


def _content(schema: Schema) -> dict[str, str]:
    return {"schema": schema.text, "schemaType": schema.kind}


def _look_up(registry: Registry, subject: str, wanted: Schema) -> Schema | None:
    if isinstance(registry, FolderRegistry):
        schemas = map(registry.by_id, registry.subjects.get(subject, ()))
        return next(
            (each for each in schemas if (each.kind, each.text.strip()) == (wanted.kind, wanted.text.strip())), None
        )
    found = RegistryAdmin(**vars(registry)).look_up(subject, _content(wanted))
    return None if found is None else registry.by_id(found.id)


def _versions(registry: Registry, subject: str) -> list[Earlier[Schema]]:
    """Return all versions of the subject, the newest first."""
    if isinstance(registry, FolderRegistry):
        return [Earlier(n, registry.by_id(each)) for n, each in enumerate(registry.subjects[subject], 1)][::-1]
    try:
        return _served_versions(RegistryAdmin(**vars(registry)), subject)
    except RegistryError as error:
        raise RegistryError(
            f"a derived schema is compared with all versions of {subject}, but they cannot be read: {error}; "
            "alternatively, choose the schema yourself with version= or schema="
        ) from None


def _served_versions(admin: RegistryAdmin, subject: str) -> list[Earlier[Schema]]:
    try:
        every, live = admin.versions(subject, deleted=True), admin.versions(subject)
    except RefusedError:  # a user who may not list them may still read the live ones
        found = []
        for number in range(admin.version(subject, "latest").version, 0, -1):
            with contextlib.suppress(UnknownSchemaError):
                found.append(Earlier(number, admin.by_subject(subject, str(number))))
        return found
    return [Earlier(n, admin.schema(subject, n), n not in live) for n in sorted({*every, *live}, reverse=True)]


@functools.lru_cache(maxsize=256)
def check_column(schema: Schema, column: pa.DataType, message: str | None) -> None:
    """Raise UnsupportedSchemaError if the type cannot fit, and warn of what may go wrong later.

    The cache makes it warn once, although a ``foreachBatch`` function chooses the schema for every batch.
    """
    write = writer(schema, column, message)
    if column == pa.null():
        return
    if schema.kind != JSON and (narrow := _narrow_fields(write, column)):
        logger.warning(
            "schema %s is narrower than the column: %s. A value that does not fit cannot be written. If such values "
            "can occur, use a new field, cast or truncate them, or upgrade the readers and register "
            "a wider type with schema= and register=True. Never change a field's scale or time unit",
            schema.id,
            ", ".join(f"field {path!r} is {name}" if path else f"it is {name}" for path, name in narrow.items()),
        )
    if schema.kind == JSON and (paths := undeclared_properties(schema, column)):
        logger.warning(
            "schema %s does not declare %s; it allows extra properties, but readers may ignore them",
            schema.id,
            ", ".join(map(repr, paths)),
        )


def _narrow_fields(write: v.Write, kind: pa.DataType) -> dict[str, str]:
    """Return the schema's type by path, for the fields that hold fewer numbers or times than the column's."""
    values = v.Values(_extremes(kind), np.arange(2), {})
    write(values)
    return values.exceeded


def _extremes(kind: pa.DataType) -> pa.Array:
    """Return two values that need the type's whole width. They are null for a type without one, such as a string."""
    valid = np.ones(2, np.bool_)
    if pa.types.is_struct(kind):
        return assembled(kind, valid, children=[_extremes(each.type) for each in kind])
    if pa.types.is_map(kind):
        key = kind.key_type
        keys = of_values(["", ""], pa.string()).cast(key) if v.is_text(key) else _extremes(key)
        parts = [keys, _extremes(kind.item_type)]
        return pa.nulls(2, kind) if keys.null_count else collection(kind, valid, np.arange(3), parts)
    if pa.types.is_list(kind):
        return collection(kind, valid, np.arange(3), [_extremes(kind.value_type)])
    if pa.types.is_decimal(kind):
        largest = Decimal((0, (9,) * kind.precision, -kind.scale))
        return of_values([f"{largest:f}", f"-{largest:f}"], pa.string()).cast(kind)
    if pa.types.is_integer(kind):
        return numbers(kind, valid, np.array([1, -1]) * (2 ** (kind.bit_width - 1) - 1))
    if pa.types.is_floating(kind):
        return numbers(kind, valid, np.full(2, 0.1))
    return numbers(kind, valid, np.ones(2)) if pa.types.is_timestamp(kind) or kind == pa.bool_() else pa.nulls(2, kind)
