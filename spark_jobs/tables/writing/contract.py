"""The options that decide what a table's rows mean. The table stores them, and a run that differs from them stops."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from typing import Any

import click
from pyspark.sql import types as t

from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.decoding import JsonValues, RawValues, RegistryValues, Values
from odradek.spark_jobs.tables.columns.layout import LAYOUT_PROPERTY, SCHEMA_COLUMNS_PROPERTY, SCHEMAS_PROPERTY
from odradek.spark_jobs.tables.debezium.rows import Debezium
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.keys.identities import OPTIONS, Keyed, other_identity

_PROPERTY = "odradek.contract"
_RAW, _JSON, _REGISTRY = "neither --registry nor --json-schema", "--json-schema", "--registry"
_MIGRATE = "Run the command in that way, or once with --migrate to read all further records in the new way"
_NEW_KEYS = ". That also changes how keys are compared, and rewrites the table"


@dataclass(frozen=True)
class Contract:
    """The value of the table's property."""

    values: str
    message: str | None = None
    fields: tuple[str, ...] = ()
    """The top-level fields of the last ``--json-schema``."""
    identity: str = ""
    placeholder: str | None = None

    @classmethod
    def of(cls, values: Values, keyed: Keyed | None = None) -> Contract:
        """Return the contract that a run's options imply."""
        if isinstance(values, RegistryValues):
            found = cls(_REGISTRY, values.message)
        elif isinstance(values, JsonValues):
            found = cls(_JSON, fields=values._fields)
        else:
            found = cls(_RAW if isinstance(values, RawValues) else f"the class {type(values).__name__}")
        placeholder = keyed.placeholder if isinstance(keyed, Debezium) else None
        return replace(found, identity=keyed.options if keyed else "", placeholder=placeholder)

    @classmethod
    def parse(cls, text: str) -> Contract:
        found = json.loads(text)
        return cls(**{**found, "fields": tuple(found["fields"])})

    def differences(self, run: Contract) -> Iterator[str]:
        """How the table is written, wherever a run would decode its values otherwise."""
        if self.values != run.values:
            yield f"with {self.values}"
        elif self.message != run.message:
            yield f"with --message {self.message}" if self.message else "without --message"
        elif self.fields and not set(self.fields) & set(run.fields):
            yield f"with a --json-schema that has the fields {', '.join(self.fields)}, and this one has none of them"
        if None not in (self.placeholder, run.placeholder) and self.placeholder != run.placeholder:
            yield f"with --unavailable-value {self.placeholder}"


def bind(table: Table, values: Values, keyed: Keyed | None, *, migrate: bool, schema_columns: bool | None) -> None:
    """Check a run against the table's contract, and store the run's. Raises click.ClickException."""
    properties, run, rows = table.properties(), Contract.of(values, keyed), table.read()
    stored = Contract.parse(properties[_PROPERTY]) if _PROPERTY in properties else None
    columns = [each for each in rows.schema if not each.name.startswith(c.PREFIX)]
    is_blank = stored != run and not columns and rows.isEmpty()
    if not migrate and not is_blank:
        if stored is not None and stored.identity != run.identity and stored.values == run.values:
            raise other_identity(stored.identity, run.identity)
        if properties.get(OPTIONS, "").startswith("--debezium") and properties[OPTIONS] != run.identity:
            raise other_identity(properties[OPTIONS], run.identity)
        evident = _evident(columns, LAYOUT_PROPERTY in properties, run)
        advice = _MIGRATE if stored is None or stored.identity == run.identity else _MIGRATE + _NEW_KEYS
        _refuse(evident if stored is None else stored.differences(run), advice)
    has_schemas = SCHEMA_COLUMNS_PROPERTY in properties
    wants_schemas = _wants_schema_columns(rows, run, schema_columns, has_schemas, is_blank)
    if keyed is not None:
        replace(keyed, is_migrating=migrate or is_blank).prepare(table)
    wanted = {_PROPERTY: json.dumps(asdict(run))}
    if wants_schemas:
        wanted[SCHEMA_COLUMNS_PROPERTY] = "true"
    if migrate and SCHEMAS_PROPERTY in properties:
        wanted[SCHEMAS_PROPERTY] = "{}"
    if not wanted.items() <= properties.items():
        table.set_properties(wanted)


def check_values(table: Table, values: Values) -> None:
    """Raise click.ClickException if the table's contract decodes values in another way."""
    if (text := table.properties().get(_PROPERTY)) is not None:
        _refuse(Contract.parse(text).differences(Contract.of(values)), "Pass the same decoding")


def _refuse(differences: Iterator[str], advice: str) -> None:
    if found := " and ".join(differences):
        raise click.ClickException(f"the table is written {found}. {advice}")


def _evident(columns: list[Any], has_layout: bool, run: Contract) -> Iterator[str]:
    """The differences that the columns of a table without a contract show."""
    if run.placeholder is not None or not columns or run.values not in (_RAW, _JSON, _REGISTRY):
        return
    is_raw = not has_layout and [(each.name, each.dataType) for each in columns] == [("value", t.BinaryType())]
    if is_raw != (run.values == _RAW):
        yield f"with {_RAW}" if is_raw else f"with {_REGISTRY} or {_JSON}"
    elif run.fields and not set(run.fields) & {each.name.lower() for each in columns}:
        yield "with another schema: it has no column for any field of this --json-schema"


def _wants_schema_columns(rows: Any, run: Contract, asked: bool | None, has_them: bool, is_blank: bool) -> bool:
    is_possible = run.values == _REGISTRY and run.placeholder is None
    if asked and not is_possible:
        raise click.UsageError("--schema-columns needs --registry, without --debezium")
    if has_them and asked is False:
        raise click.ClickException("the table has the columns of --schema-columns; remove --no-schema-columns")
    if asked and not has_them and (own := set(c.SCHEMA_COLUMNS) & set(map(str.lower, rows.columns))):
        raise click.ClickException(f"the table has a column {min(own)} of its own; remove --schema-columns")
    return has_them or (is_possible and (is_blank if asked is None else asked))
