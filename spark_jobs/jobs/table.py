"""Keeps topics in a Delta Lake or Iceberg table, exactly once, with typed columns.

Each commit holds the offsets that the table has reached. Every run continues from them.
"""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from odradek.client.admin.topics import BROKER_DEFAULT
from odradek.network.inputs.directories import checked_option
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.network.inputs.text_files import read_text
from odradek.platform import needs_extra
from odradek.spark_jobs.driver.batches import reported_errors, waking, with_defaults
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.intervals import every_option
from odradek.spark_jobs.driver.session import Files, Launch, kafka_options, pairs, spark_options, topic_options
from odradek.spark_jobs.jobs.archive import TABLE_STATE
from odradek.spark_jobs.jobs.backup.progress import STATE
from odradek.spark_jobs.jobs.key_options import KeyOptions, key_options
from odradek.spark_jobs.jobs.registry_options import (
    REGISTRY_VARIABLE,
    context_option,
    dev_registry,
    login_of,
    login_options,
    of_client_file,
)
from odradek.spark_jobs.jobs.sizing import fit_batches, open_for_topics
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from odradek.spark_jobs.options.connection import connection_options
from odradek.spark_jobs.options.read import ALL_COLUMNS, ReadOptions
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.tables.jars.selection import DELTA, ICEBERG, with_jars
from odradek.spark_jobs.tables.writing.collisions import reported_collisions
from odradek.spark_jobs.workers.libraries import FOR_RECORDS

if TYPE_CHECKING:
    from odradek.spark_jobs.tables.columns.decoding import Values
    from odradek.spark_jobs.tables.formats.table import Table
    from odradek.spark_jobs.tables.writing.settings import Settings

ROLLBACK_ADVICE = (
    "To drop the rows of the records that the copy lacks instead, roll the table back to a version without them"
)
_SIGNS = {DELTA: "_delta_log", ICEBERG: "metadata/version-hint.text"}


def checkpoint_name(kind: str) -> str:
    """The checkpoint's directory below the table's. Both formats' cleanup skips names that start with ``_``."""
    return f"{TABLE_STATE}/{kind}"


def open_table(kind: str, path: str, identifier: str | None, spark: Any) -> Table:
    """The table, which need not exist yet. Raises click.ClickException if the session lacks the format."""
    from odradek.spark_jobs.tables.formats.delta_table import DeltaTable
    from odradek.spark_jobs.tables.formats.iceberg_table import IcebergTable

    return DeltaTable(spark, path) if kind == DELTA else IcebergTable(spark, path, identifier)


@reported_collisions()
def run(
    spark: Any,
    path: str,
    source_options: Mapping[str, str],
    values: Values,
    *,
    kind: str = DELTA,
    identifier: str | None = None,
    upsert: bool = False,
    dead_letter_topic: str | None = None,
    every: str | None = None,
    compact: bool = True,
    partition_by: Sequence[str] = (),
    properties: Mapping[str, str] | None = None,
    retention: str | None = None,
    keys: KeyOptions | None = None,
    resume_from: str | None = None,
    migrate: bool = False,
    schema_columns: bool | None = None,
    widen_columns: bool = False,
    sibling_columns: bool = False,
) -> dict[str, Any]:
    """Write new records to the table until caught up, or forever with ``every``. Raises click.ClickException."""
    from odradek.spark_jobs.tables.columns.widening import Consent
    from odradek.spark_jobs.tables.writing.contract import bind
    from odradek.spark_jobs.tables.writing.run import own_session, write_batches
    from odradek.spark_jobs.tables.writing.writer import BatchWriter

    source_options = waking(source_options, every)
    settings = _settings(kind, partition_by, properties or {}, retention)
    keyed = (keys or KeyOptions()).keyed(values, upsert, migrate)
    dead_letters = _check_options(source_options, dead_letter_topic)
    files = Files(spark, path.rstrip("/"))
    checkpoint = Checkpoint(files, checkpoint_name(kind))
    opener = functools.partial(open_table, kind, files.uri, identifier)
    table = opener(spark)
    _prepare(table, checkpoint, kind, "upsert" if upsert else "append", settings)
    if kind == ICEBERG:
        _bind(checkpoint, identifier or "")
    table.recover()
    bind(table, values, keyed, migrate=migrate, schema_columns=schema_columns)
    if dead_letter_topic is not None:
        ensure_topics(connection_options(source_options), {dead_letter_topic: BROKER_DEFAULT}, {})
    write = BatchWriter(opener, files.uri, checkpoint.name, values, keyed, dead_letters, compact, bool(retention))
    write.consent = Consent(widen_columns, sibling_columns)
    options = fit_batches(spark, ReadOptions.parse(with_defaults(source_options), streaming=True))
    options = replace(options, rollback_advice=ROLLBACK_ADVICE)
    with own_session(spark) as session:
        position = write.resume(session, options, resume_from)
        totals = write_batches(session, write, checkpoint, options, position, every is not None)
    compacted = write.maintain(table, has_grown=totals["records"] > 0)
    return {**{name: totals[name] for name in ("batches", "records", "dead_letters")}, "files_compacted": compacted}


def _check_options(source_options: Mapping[str, str], dead_letter_topic: str | None) -> dict[str, str] | None:
    """Validate the options, and return those of the dead-letter sink."""
    options = ReadOptions.parse(with_defaults(source_options), streaming=True)
    if not {*ALL_COLUMNS, "headers"} <= set(options.columns):
        raise click.UsageError("a table needs all columns of a record; remove --option columns and includeHeaders")
    if dead_letter_topic is None:
        return None
    if options.subscription.matches(dead_letter_topic):
        raise click.UsageError(f"--dead-letter-topic {dead_letter_topic} is one of the topics that are read")
    sink = {**connection_options(source_options), "topic": dead_letter_topic}
    WriteOptions.parse(sink)
    return sink


def _prepare(table: Table, checkpoint: Checkpoint, kind: str, mode: str, settings: Settings) -> None:
    """Create the table, or check that the existing one has this mode and these settings."""
    from odradek.spark_jobs.tables.progress import Note

    files = checkpoint.files
    if files.exists(STATE):
        raise click.ClickException(f"{files.uri} is an archive; use a separate directory for the table")
    # The checkpoint may be lost, so the table's own files count too.
    present = {name for name, file in _SIGNS.items() if files.exists(file)} | set(files.children(TABLE_STATE))
    if others := present & {DELTA, ICEBERG} - {kind}:
        raise click.ClickException(f"{files.uri} is not a {kind} table; use --format {others.pop()}")
    if not table.exists():
        if checkpoint.planned() is not None:
            raise click.ClickException(
                f"the table of the checkpoint {checkpoint.location} does not exist; check --iceberg-table if you use "
                "it, or delete the checkpoint to rebuild the table from the topic"
            )
        settings.create(table, mode)
        table.save_note(Note().text())
        files.write(f"{checkpoint.name}/created", "")  # until the first commit, only this tells it from an archive
        return
    found = table.mode()
    if found is None:
        raise click.ClickException("the table exists and was not created by this command; use a new one")
    if found != mode:
        raise click.ClickException(
            f"the table was created {'with' if found == 'upsert' else 'without'} --upsert; run the command the same "
            "way, or use a new table"
        )
    settings.apply(table)


def _settings(kind: str, partition_by: Sequence[str], properties: Mapping[str, str], retention: str | None) -> Settings:
    from odradek.spark_jobs.tables.writing.settings import Settings

    return Settings.parse(kind, partition_by, properties, retention)


def _bind(checkpoint: Checkpoint, identifier: str) -> None:
    """Tie the checkpoint to one Iceberg table: another would miss the records that were read before."""
    files, name = checkpoint.files, f"{TABLE_STATE}/iceberg-table"
    if checkpoint.planned() is None or not files.exists(name):
        files.delete(name)
        files.write(name, identifier)
    elif (bound := files.read(name)) != identifier:
        owner = f"--iceberg-table {bound}" if bound else f"the table at {files.uri}"
        raise click.ClickException(f"the checkpoint {checkpoint.location} belongs to {owner}")


def _values(
    json_schema: Path | None,
    registry: str | None,
    message: str | None,
    decode: bool = False,
    kafka: Mapping[str, str] | None = None,
    json_integers: str = "bigint",
    **client: str | None,
) -> Values:
    """The decoding that the options ask for. Raises click.UsageError."""
    # As in `odradek consume`, the variable alone turns nothing on: it would change the columns of a table of bytes.
    login = login_of(**client)
    if decode and registry is None:
        registry = os.environ.get(REGISTRY_VARIABLE) or None
    if decode or registry:
        registry, login = of_client_file(registry, login)
    if decode and registry is None:
        registry, login = dev_registry(kafka or {}, login)
        if registry is None:
            raise click.UsageError(f"--decode needs --schema-registry or {REGISTRY_VARIABLE}, or a dev cluster")
    if registry == "":
        raise click.UsageError("--schema-registry must not be empty")
    if json_schema is not None and registry is not None:
        raise click.UsageError("--json-schema cannot be combined with --schema-registry or --decode")
    if registry is None and any([message, *client.values()]):
        raise click.UsageError("--message and the --registry-* options need --schema-registry")
    try:
        from odradek.schemas.errors import RegistryError, UnsupportedSchemaError
        from odradek.schemas.neighbours import json_references
        from odradek.spark_jobs.schemas.outages import open_for_query
        from odradek.spark_jobs.tables.columns.decoding import JsonValues, RawValues, RegistryValues
    except ImportError as error:
        extra = "spark" if error.name in FOR_RECORDS else "schemas"
        raise click.ClickException(needs_extra(f"{error}. This job", extra)) from None
    try:
        if registry is not None:
            return RegistryValues(open_for_query(registry, **login), message, json_integers == "decimal")
        if json_schema is None:
            return RawValues()
        text = read_text(json_schema)
        return JsonValues(text, json_integers == "decimal", json_references(json_schema, text))
    except (OSError, ValueError, RegistryError, UnsupportedSchemaError) as error:
        option = "--schema-registry" if json_schema is None else f"--json-schema {json_schema}"
        raise click.UsageError(f"{option}: {error}") from None


@click.command("table", cls=CheckedCommand)
@click.argument("path", callback=checked_option)
@topic_options
@click.option("--format", "kind", type=click.Choice([DELTA, ICEBERG]), required=True, help="Table format.")
@click.option(
    "--iceberg-table",
    "identifier",
    metavar="CATALOG.NAMESPACE.TABLE",
    help="Iceberg table in a catalog configured with --conf. PATH then holds only the job's state.",
)
@click.option(
    "--json-schema",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Values are plain JSON; this JSON Schema file validates them and defines the columns.",
)
@click.option(
    "--schema-registry",
    "--registry",
    "registry",
    metavar="URL|FOLDER",
    help="Decode values with this schema registry, or this directory of schemas.",
)
@click.option(
    "--decode",
    is_flag=True,
    help=f"Decode values with the registry in {REGISTRY_VARIABLE} or the client file, or a dev cluster's.",
)
@login_options
@context_option
@click.option("--message", metavar="NAME", help="Protobuf message type. Default: the first in each schema.")
@click.option(
    "--json-integers",
    type=click.Choice(["bigint", "decimal"]),
    default="bigint",
    help="Type of new columns for a JSON Schema's integers; decimal also holds unsigned 64-bit ones. Default: bigint.",
)
@click.option(
    "--schema-columns/--no-schema-columns",
    default=None,
    help="Store each row's schema id and name. Default: in new tables with a registry.",
)
@click.option(
    "--widen-columns", is_flag=True, help="Rewrite the table if a column needs a wider type for a value. Default: stop."
)
@click.option(
    "--sibling-columns", is_flag=True, help="Store values that their column cannot hold in a new one. Default: stop."
)
@click.option("--upsert", is_flag=True, help="Keep the latest row of each key; a tombstone deletes it.")
@key_options
@click.option(
    "--dead-letter-topic",
    metavar="TOPIC",
    help="Topic for rejected records. Default: stop at the first rejected record.",
)
@every_option
@click.option("--compact/--no-compact", default=True, help="Compact small files at the end and every 100 batches.")
@click.option(
    "--retention",
    metavar="DURATION",
    help="Delete old versions and their files after this time, such as 7d or 12h. Default: delete nothing.",
)
@click.option(
    "--partition-by",
    multiple=True,
    metavar="LEVEL",
    help="Partition a new table by hour, day or month of the record time, by day(COLUMN), or by COLUMN; repeatable.",
)
@click.option("--table-property", multiple=True, metavar="KEY=VALUE", help="Property of a new table; repeatable.")
@click.option("--migrate", is_flag=True, help="Accept options and keys that differ from the table's contract.")
@click.option(
    "--resume-from",
    type=click.Choice(["rows", "offsets"]),
    help="What to trust if the table's history is gone and it lacks the rows of the last batch. Default: stop.",
)
@kafka_options
@spark_options
def main(
    path: str,
    chosen: dict[str, str],
    kind: str,
    identifier: str | None,
    upsert: bool,
    keys: KeyOptions,
    dead_letter_topic: str | None,
    every: str | None,
    compact: bool,
    retention: str | None,
    partition_by: tuple[str, ...],
    table_property: tuple[str, ...],
    resume_from: str | None,
    migrate: bool,
    schema_columns: bool | None,
    widen_columns: bool,
    sibling_columns: bool,
    kafka: dict[str, str],
    launch: Launch,
    **decoding: Any,
) -> None:
    """Keep topics in the Delta Lake or Iceberg table at PATH, exactly once. Run it again to continue."""
    if identifier is not None and kind != ICEBERG:
        raise click.UsageError("--iceberg-table needs --format iceberg")
    source, properties = {**chosen, **kafka}, pairs(table_property, "--table-property")
    with reported_errors():
        values = _values(kafka=kafka, **decoding)
        keys.keyed(values, upsert)
        _check_options(source, dead_letter_topic)
        _settings(kind, partition_by, properties, retention)
        spark = open_for_topics(with_jars(launch, path, kind), "table", source, endless=every is not None)
        result = run(
            spark,
            path,
            source,
            values,
            kind=kind,
            identifier=identifier,
            upsert=upsert,
            dead_letter_topic=dead_letter_topic,
            every=every,
            compact=compact,
            partition_by=partition_by,
            properties=properties,
            retention=retention,
            keys=keys,
            resume_from=resume_from,
            migrate=migrate,
            schema_columns=schema_columns,
            widen_columns=widen_columns,
            sibling_columns=sibling_columns,
        )
    launch.show(result)


if __name__ == "__main__":
    main()
