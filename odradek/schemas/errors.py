"""The errors of schemas, registries and records."""

from __future__ import annotations

from odradek.platform import needs_extra

_MAX_MESSAGE = 2000


class SchemaError(Exception):
    """The message is one printable line of bounded length, although it may quote a record or a registry's response."""

    def __str__(self) -> str:
        text = super().__str__()
        line = " ".join(text[:_MAX_MESSAGE].split()) + ("..." if len(text) > _MAX_MESSAGE else "")
        return line if line.isprintable() else "".join(c if c.isprintable() else ascii(c)[1:-1] for c in line)


class RegistryError(SchemaError):
    """The registry is unreachable, rejects the request, or sends an invalid response."""


class UnknownSchemaError(RegistryError):
    """The registry knows no such schema."""


class UnsupportedSchemaError(SchemaError):
    """A schema that is invalid, unsafe to read, has no Spark type, or needs a package which is not installed."""


class MissingPackageError(UnsupportedSchemaError):
    """A package of the ``schemas`` extra is not installed. No record is at fault, so it fails a query in every mode."""


class RecordError(SchemaError, ValueError):
    """A record that cannot be decoded, or a value that cannot be encoded."""


def missing(package: str) -> UnsupportedSchemaError:
    """The error for a package of the extra that is not installed."""
    message = needs_extra(f"{package} is not installed. This schema", "schemas")
    return MissingPackageError(f"{message} (with Spark, on the executors too)")
