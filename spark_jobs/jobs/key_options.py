"""The options of ``odradek spark table`` that say what identifies a row."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import click

from odradek.spark_jobs.driver.session import pairs
from odradek.spark_jobs.tables.keys.decoder import AUTO, KEY_FORMATS, REGISTRY, KeyRule

if TYPE_CHECKING:
    from odradek.spark_jobs.tables.columns.decoding import Values
    from odradek.spark_jobs.tables.keys.identities import Keyed


@dataclass(frozen=True)
class KeyOptions:
    """The options as they were given."""

    key_format: str = AUTO
    id_columns: tuple[str, ...] = ()
    debezium: bool = False
    unavailable_value: str | None = None
    renames: Mapping[str, str] = field(default_factory=dict)

    def keyed(self, values: Values, upsert: bool, migrate: bool = False) -> Keyed | None:
        """The way to identify rows; None for an append. Raises click.UsageError."""
        from odradek.spark_jobs.tables.columns.decoding import JsonValues, RegistryValues
        from odradek.spark_jobs.tables.debezium.change_events import PLACEHOLDER, EventReader
        from odradek.spark_jobs.tables.debezium.rows import Debezium
        from odradek.spark_jobs.tables.keys.identities import Keyed

        registry = values.registry if isinstance(values, RegistryValues) else None
        rule = KeyRule(self.key_format, self.id_columns, registry, isinstance(values, JsonValues))
        if self.debezium:
            if self.key_format != AUTO or rule.has_json_values:
                raise click.UsageError("--debezium detects the formats; remove --key-format and --json-schema")
            placeholder = self.unavailable_value or PLACEHOLDER
            try:
                EventReader(registry, placeholder=placeholder)
            except ValueError as error:
                raise click.UsageError(f"--unavailable-value: {error}") from None
            return Debezium(rule, placeholder, renames=self.renames, is_migrating=migrate)
        if self.unavailable_value is not None:
            raise click.UsageError("--unavailable-value needs --debezium")
        if not upsert and self != KeyOptions():
            raise click.UsageError("--key-format, --id-columns and --rename-key need --upsert")
        if self.key_format == REGISTRY and registry is None:
            raise click.UsageError("--key-format registry needs --registry")
        if self.id_columns and registry is None and not rule.has_json_values and self.key_format != "json":
            raise click.UsageError("--id-columns needs fields; add --registry, --json-schema or --key-format json")
        if self.renames and rule.is_bytes:
            raise click.UsageError("--rename-key needs decoded keys; add --registry or --key-format json")
        return Keyed(rule, renames=self.renames, is_migrating=migrate) if upsert else None


def key_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds the options, and passes them as ``keys``. ``--debezium`` also sets ``upsert``."""

    @click.option(
        "--key-format",
        type=click.Choice(KEY_FORMATS),
        default=AUTO,
        help="How --upsert decodes keys. Default: with the registry if it knows their schema, otherwise as bytes.",
    )
    @click.option("--id-columns", metavar="NAME,...", help="Fields that identify a row. Default: the whole key.")
    @click.option(
        "--rename-key", multiple=True, metavar="OLD=NEW", help="A field of the key was renamed; the table remembers it."
    )
    @click.option("--debezium", is_flag=True, help="Records are Debezium's change events; apply them to the rows.")
    @click.option("--unavailable-value", metavar="TEXT", help="Debezium's unavailable.value.placeholder, if it is set.")
    @functools.wraps(command)
    def with_keys(
        key_format: str,
        id_columns: str | None,
        debezium: bool,
        unavailable_value: str | None,
        rename_key: tuple[str, ...],
        **others: Any,
    ) -> None:
        names = () if id_columns is None else tuple(dict.fromkeys(each.strip() for each in id_columns.split(",")))
        if not all(names):
            raise click.UsageError("--id-columns has an empty name")
        keys = KeyOptions(key_format, names, debezium, unavailable_value, pairs(rename_key, "--rename-key"))
        command(**{**others, "upsert": others["upsert"] or debezium}, keys=keys)

    return with_keys
