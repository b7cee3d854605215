"""Decodes the records of a seed by whole columns and row by row, for a reader schema and for a table."""

import random
from collections import Counter
from dataclasses import replace
from unittest import mock

import pyarrow as pa

from odradek.frames.schemas.avro import plan as avro_plan
from odradek.frames.schemas.columnar import payload_loops, program
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable
from odradek.spark_jobs.tables.columns.layout import Column
from odradek.spark_jobs.tables.columns.placement import place
from odradek.spark_jobs.tables.schema import SchemaConflictError
from tests.spark.decoders import avro, json_schema, protobuf
from tests.spark.decoders.values import damaged
from tests.support.loops import interpreted

FORMATS = {"avro": avro, "protobuf": protobuf, "json": json_schema}
VERSIONS, RECORDS = 3, 40


class RowByRow:
    """A decoder without its programs."""

    def __init__(self, decoder):
        self.arrow_type, self.read, self.to_arrow = decoder.arrow_type, decoder.read, decoder.to_arrow


class Counting(RowByRow):
    """A decoder that counts the records which its programs leave to it."""

    def __init__(self, decoder):
        super().__init__(decoder)
        self.program, self.left = decoder.program, 0

        def read(writer, payload):
            self.left += 1
            return decoder.read(writer, payload)

        self.read = read


def agreed(work, values):
    """Assert that both decoders give the same values and reasons. Returns counts of what happened to the records."""
    decoder = Counting(work.new_decoder())
    column = pa.array([b"before the slice", *values], pa.binary())[1:]
    found, reasons = work.decode(decoder, column)
    expected, expected_reasons = work.decode(RowByRow(work.new_decoder()), column)
    found.validate(full=True)
    assert found.type == expected.type
    is_ordered = work.reader.kind != protobuf.KIND  # its parser keeps no order of a map's entries
    for row, (one, other) in enumerate(zip(_exact(found, is_ordered), _exact(expected, is_ordered), strict=True)):
        outcomes = (one, reasons.get(row)), (other, expected_reasons.get(row))
        assert outcomes[0] == outcomes[1], (values[row], work.reader.text, *outcomes)
    count = sum(each is not None for each in values)
    return Counter(by_columns=count - decoder.left, by_row=decoder.left - len(reasons), rejected=len(reasons))


def agreed_in_both_forms(work, values):
    """Like `agreed`, and the source of the loops must take the same records as their compiled form."""
    source, planned = interpreted(payload_loops), program.Program.read

    def read(self, data, spans):
        return planned(replace(self, loop=getattr(source, self.loop.__name__)), data, spans)

    counts = agreed(work, values)
    with (
        mock.patch.object(program.Program, "read", read),
        mock.patch.object(program, "payload_loops", source),
        mock.patch.object(avro_plan, "widen_integers", source.widen_integers),
    ):
        assert agreed(work, values) == counts
    return counts


def _exact(array, is_ordered):
    """Values that differ where the array's do, as -0.0 and 0.0, and are equal for NaN and dates beyond Python's."""
    kind = array.type
    if pa.types.is_struct(kind):
        fields = [_exact(each, is_ordered) for each in array.flatten()]
        values = [[each[row] for each in fields] for row in range(len(array))]
    elif pa.types.is_list(kind) or pa.types.is_map(kind):
        items, edges = _exact(array.values, is_ordered), array.offsets.to_pylist()
        order = list if is_ordered or pa.types.is_list(kind) else lambda entries: sorted(entries, key=repr)
        values = [order(items[edges[row] : edges[row + 1]]) for row in range(len(array))]
    else:
        values = map(repr, (array.view(f"int{kind.bit_width}") if pa.types.is_temporal(kind) else array).to_pylist())
    return [each if is_valid else None for each, is_valid in zip(values, array.is_valid().to_pylist(), strict=True)]


def compare(name, seed, check=agreed):
    """Every version as the reader of all versions' records, and then as the next schema of one table."""
    rng, counts, schemas, records = random.Random(seed), Counter(), {}, {}
    for number, (text, payload) in enumerate(FORMATS[name].versions(rng, VERSIONS), 1):
        schemas[number] = Schema(number, FORMATS[name].KIND, text)
        payloads = [payload() for _ in range(RECORDS)]
        payloads += [damaged(rng, each) for each in payloads]
        records[number] = [frame_head(number) + each for each in payloads]
    mixed = rng.sample([None, *(each for own in records.values() for each in own)], 2 * VERSIONS * RECORDS + 1)
    registry, columns = FolderRegistry(schemas, {}, f"{name} {seed}"), Column("record", holds=frozenset())
    for number, schema in schemas.items():
        work = Decode(registry, schema, None, "value", "value", NULL, None)
        try:
            shape = work.new_decoder().shape()
        except UnsupportedSchemaError:
            continue
        counts += check(work, mixed)
        try:
            columns = place(columns, shape, lambda _: False)[0].unused()
        except SchemaConflictError:
            continue
        for_table = check(DecodeForTable(**vars(work), columns=columns), records[number])
        counts += {f"table {key}": count for key, count in for_table.items()}
    return counts
