"""The plain values and errors that pass between the registry and the code that understands schemas."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import NamedTuple

from odradek.schemas.errors import SchemaError
from odradek.schemas.registry.client import AVRO, JSON, MAX_REFERENCES, PROTOBUF

KINDS = (AVRO, JSON, PROTOBUF)
MAX_SCHEMA_BYTES = 1 << 20
MAX_TOTAL_BYTES = 8 << 20
"""A schema together with everything that it refers to."""
MAX_NESTING = 200
"""Levels of objects and arrays in an Avro or JSON schema, and of braces in a Protobuf file."""
MAX_REASONS = 50

TOO_DEEP = f"the schema is nested more than {MAX_NESTING} levels deep"


class InvalidSchemaError(SchemaError):
    """The schema or one of its references is invalid."""


class SchemaTooLargeError(InvalidSchemaError):
    """The schema exceeds a limit on size or on the number of references."""


class TooExpensiveError(InvalidSchemaError):
    """Parsing or comparing reached the limit on time or memory."""


class UnavailableError(SchemaError):
    """No child process could take the request. The schema is not at fault, so the caller may retry."""


class Source(NamedTuple):
    """A schema's text with its resolved references."""

    kind: str
    text: str
    references: tuple[tuple[str, str], ...] = ()
    """The name and text of every direct and indirect reference, each after those that it refers to."""

    def check_limits(self) -> None:
        """Raise InvalidSchemaError for an unknown kind, text that is not Unicode, or an exceeded size limit."""
        if self.kind not in KINDS:
            raise InvalidSchemaError(f"the schema type {self.kind} is not one of {', '.join(KINDS)}")
        if len(self.references) > MAX_REFERENCES:
            raise SchemaTooLargeError(f"the schema has more than {MAX_REFERENCES} direct and indirect references")
        try:
            size = len(self.text.encode())
            total = size + sum(len(name.encode()) + len(text.encode()) for name, text in self.references)
        except UnicodeEncodeError:
            raise InvalidSchemaError("the schema contains an unpaired surrogate character") from None
        if size > MAX_SCHEMA_BYTES:
            raise SchemaTooLargeError(f"the schema has {size} bytes, and the limit is {MAX_SCHEMA_BYTES}")
        if total > MAX_TOTAL_BYTES:
            raise SchemaTooLargeError(
                f"the schema and its references have {total} bytes, and the limit is {MAX_TOTAL_BYTES}"
            )


class Parsed(NamedTuple):
    """The printed forms of a schema. Parsing either of the first two again should give the same `normalized`."""

    canonical: str
    """The text to store and return."""
    normalized: str
    """The text to store under ``normalize=true``. It is also the identity by which a lookup compares schemas."""
    expanded: str = ""
    """For Avro with references: the normalized text with their types written out."""
    outline: str = ""
    """For Protobuf: what stays the same however another registry arranges the text."""
    faults: Sequence[str] = ()
    """What a new schema must not have, although registries hold such schemas and they can be compared."""


class Reason(NamedTuple):
    """One way in which a reader cannot read a writer's data."""

    code: str
    place: str
    description: str

    def __str__(self) -> str:
        return str(SchemaError(f"{self.code} at {self.place}: {self.description}"))


def below(step: str, reasons: Iterable[Reason]) -> list[Reason]:
    """The first distinct reasons, with `step` put before each place."""
    return [each._replace(place=step + each.place) for each in islice(dict.fromkeys(reasons), MAX_REASONS)]


@contextmanager
def in_reference(name: str) -> Iterator[None]:
    """Name the reference in an InvalidSchemaError that is raised while it is parsed."""
    try:
        yield
    except InvalidSchemaError as error:
        raise InvalidSchemaError(f"in the reference {name}: {error}") from None
