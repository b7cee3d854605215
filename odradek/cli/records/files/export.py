"""``odradek consume --to-file``: a topic as a Parquet or CSV file, which appears only when it is whole."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, BinaryIO

import pyarrow as pa
import pyarrow.parquet as pq

from odradek.cli.connection.client import cluster
from odradek.cli.records.consuming.session import MEMBERS, Session
from odradek.cli.records.consuming.subscription import Subscription
from odradek.cli.records.files.csv_output import CsvOutput
from odradek.cli.records.files.spool import Spool
from odradek.cli.records.range_options import chosen_range
from odradek.cli.schemas.registry_options import optional_registry
from odradek.cli.terminal.output import say, warn
from odradek.cli.terminal.progress import PercentProgress
from odradek.cli.terminal.signals import Interrupts
from odradek.client.errors import CommandError
from odradek.frames.reading.json_values import JsonValues
from odradek.frames.reading.rows import DECODED_BYTES, MisfitError, Rows
from odradek.frames.reading.values import PLAIN, PlainValues, RegistryValues, Values
from odradek.frames.record_columns import ERROR, OFFSET, PARTITION, RAW_VALUES
from odradek.frames.records.spread import gathered
from odradek.frames.schemas.columnar.arrays import valid_of, where
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.records.record import Record
from odradek.platform.disk import full_sync
from odradek.reporting.plurals import counted
from odradek.schemas.errors import SchemaError
from odradek.schemas.registry.lookups import subject_schema


def export(topic: str, servers: str, options: Mapping[str, Any], accepts: Callable[[Record], bool] | None) -> None:
    """Write the file, and only then commit. Raises CommandError."""
    path, group, interrupts = options["to_file"], options["group"], Interrupts()
    csv = CsvOutput(guards=not options["keep_formulas"]) if path.suffix.lower() == ".csv" else None
    if group is not None and os.path.lexists(path):
        raise _exists(path)
    with contextlib.ExitStack() as stack, _reported(path, interrupts):
        stack.enter_context(interrupts.caught())
        values, on_error = _values(topic, options["values"]), options["on_decode_error"]
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=".odradek-", dir=path.parent)))
        spool = Spool(stack.enter_context(tempfile.TemporaryFile(dir=scratch)), options["maximum"], on_error)
        client = stack.enter_context(cluster(servers))
        wanted = chosen_range(options, client.clock.wall_ms(), exits_at_end=True)
        spool.walker.select(wanted.first_time, wanted.last_time, accepts)
        member = None if group is None else MEMBERS[options["group_protocol"] or "classic"](client, client.clock, group)
        subscription = Subscription([topic], options["partition"])
        session = Session(client, client.clock, subscription, wanted, spool, warn, member)
        stack.enter_context(contextlib.closing(session)).start()
        with PercentProgress(f"Reading {topic}") if sys.stderr.isatty() else contextlib.nullcontext() as progress:
            for fetched in session.fetch(spool.wants_more):
                spool.add(fetched)
                if progress is not None:
                    progress.show(100 * spool.count // max(1, spool.count + session.offsets_left()))
                if not spool.wants_more():
                    break
        with (scratch / "output").open("wb") as file:
            count = _write(file, spool, values, csv, skips=on_error == "skip")
            file.flush()
            full_sync(file.fileno())
        with interrupts.deferred():  # so that a file that has appeared is committed
            _publish(scratch / "output", path, may_replace=group is None)
            spool.is_whole = True
            say(f"Wrote {counted(count, 'record')} to {path}.", file=str(path), records=count)
            if others := session.partitions_of_others():
                warn(f"other members of the group have {counted(others, 'partition')}, which the file lacks")
            if csv is not None and csv.guarded:
                warn(
                    f"{counted(csv.guarded, 'cell')} got an apostrophe, so that spreadsheets do not evaluate the text; "
                    "add --keep-formulas or write Parquet to keep it unchanged"
                )
            stack.close()


def _values(topic: str, form: str | None) -> Values:
    if form in PLAIN:
        return PLAIN[form]
    if form is None and (registry := optional_registry()) and (schema := subject_schema(registry, topic)):
        return RegistryValues(registry, schema, None)
    return JsonValues({})


def _write(file: BinaryIO, spool: Spool, values: Values, csv: CsvOutput | None, *, skips: bool) -> int:
    """Write the rows, and return their number."""
    if not isinstance(values, PlainValues):
        # This pass finds the columns, and the second the misfits.
        for batch in gathered(spool.records(), DECODED_BYTES):
            values.decode(batch, lambda row, reason: None)
    rows = Rows(values, has_errors=skips)
    schema, batches = rows.read(spool.records(), sample_bytes=0)
    if skips:
        schema, batches = schema.remove(schema.get_field_index(ERROR)), map(_without_misfits, batches)
    if csv is not None:
        csv.write(file, schema, batches)
    else:
        metadata = {RAW_VALUES: "true" if isinstance(values, PlainValues) else "false"}
        with pq.ParquetWriter(file, schema.with_metadata(metadata), compression="zstd") as writer:
            for batch in gathered(batches):
                writer.write_batch(batch)
    if rows.misfits and isinstance(values, JsonValues):
        warn(
            "a field has the type of its first value; to keep the skipped records, export them with --values text, "
            "or choose the types with odradek.read_topic(types=...)"
        )
    return spool.count - rows.misfits


def _without_misfits(batch: pa.RecordBatch) -> pa.RecordBatch:
    is_misfit = valid_of(batch[ERROR])
    for row in where(batch.select([PARTITION, OFFSET, ERROR]), is_misfit).to_pylist():
        warn(f"partition {row[PARTITION]}, offset {row[OFFSET]} is skipped: {row[ERROR]}")
    return where(batch.drop_columns(ERROR), ~is_misfit)


def _publish(whole: Path, path: Path, *, may_replace: bool) -> None:
    if not may_replace:
        with contextlib.suppress(OSError):  # it fails if the name is taken, or if the file system has no links
            os.link(whole, path)
    if not (os.path.exists(path) and os.path.samefile(whole, path)):
        if not may_replace and os.path.lexists(path):
            raise _exists(path)
        os.replace(whole, path)
    fsync_directory(path.parent)


def _exists(path: Path) -> CommandError:
    return CommandError(f"{path} exists, and may be the only copy of what the group has committed; choose another name")


@contextlib.contextmanager
def _reported(path: Path, interrupts: Interrupts) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        number = interrupts.number or signal.SIGINT
        raise CommandError(f"received {signal.Signals(number).name}; {path} was not written", 128 + number) from None
    except MisfitError as error:
        cure = "add --values text or --values bytes, name the --schema-registry, or add --on-decode-error skip"
        raise CommandError(f"{error}; {path} was not written; {cure}") from None
    except (SchemaError, pa.ArrowException) as error:
        raise CommandError(f"{path} was not written: {error}") from None
    except OSError as error:
        if error.errno is None or isinstance(error, ConnectionError | TimeoutError):  # the cluster's
            raise
        raise CommandError(f"cannot write {path}: {error.strerror}") from None
