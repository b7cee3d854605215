"""Generated schemas and rows through the encoders, and back through the row decoders."""

import random
from collections import Counter

import pyarrow as pa
import pytest

from odradek.frames.schemas.encoding.encoder import encode
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from tests.spark.decoders.compare import FORMATS, RowByRow, _exact


def decoded(schema, column):
    """By the row decoders, which are fastavro, Protobuf's own parser and Python's json."""
    work = Decode(FolderRegistry({schema.id: schema}, {}, schema.text), schema, None, "value", "value", NULL, None)
    return work.decode(RowByRow(work.new_decoder()), column)


@pytest.mark.parametrize(
    "seeds",
    [range(12), pytest.param(range(12, 400), marks=[pytest.mark.system, pytest.mark.long])],
    ids=["few", "many"],
)
@pytest.mark.parametrize("name", FORMATS)
def test_drawn_rows_of_drawn_schemas_go_there_and_back(name, seeds):
    counts = Counter()
    for seed in seeds:
        for text, payload in FORMATS[name].versions(random.Random(seed), 2):
            schema = Schema(1, FORMATS[name].KIND, text)
            try:
                rows, _ = decoded(schema, pa.array([None, *(frame_head(1) + payload() for _ in range(30))]))
            except UnsupportedSchemaError:
                continue
            try:
                records, errors = encode(schema, rows[1:])
            except UnsupportedSchemaError:
                assert name == "json", text  # such as a required property that only the schema's rest describes
                counts["refused"] += 30
                continue
            back, unread = decoded(schema, records)
            assert not unread, text
            for row, pair in enumerate(zip(_exact(rows[1:], False), _exact(back, False), strict=True)):
                assert pair[1] == (None if row in errors else pair[0]), (text, seed)
                counts["refused" if row in errors else "null" if pair[0] is None else "same"] += 1
    assert counts["same"] > max(200, 4 * counts["refused"]), counts
