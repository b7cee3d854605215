"""The schema evolutions of the generated histories against their model, without Spark."""

import contextlib

import pyarrow as pa
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient

from odradek.schemas.registry.client import FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from odradek.spark_jobs.tables.columns.decoder import DecodeForTable, grown
from odradek.spark_jobs.tables.columns.layout import Layout
from odradek.spark_jobs.tables.schema import SchemaConflictError
from tests import sized
from tests.spark.histories.generate import history
from tests.spark.histories.model import Model
from tests.spark.histories.serialize import serialized
from tests.unit.spark_jobs.tables.columns.test_placement import Table, without_nulls


@pytest.mark.parametrize("seed", sized.seeds(12))
def test_values_go_to_the_columns_of_the_model(seed):
    generated = history(seed)._replace(upsert=False)
    client, model, rows = SchemaRegistryClient.new_client({"url": "mock://"}), Model(generated), {}
    layout: Layout = Table(None).layout()
    messages = [m._replace(in_header=False) for each in generated.rounds for m in each.messages]
    for offset, message in enumerate(each for each in messages if each.value is not None and not each.poison):
        model.read([(0, offset, message)])
        data, _ = serialized(client, "t", generated, message)
        number = int.from_bytes(data[1:5])
        registered = client.get_schema(number)
        schema = Schema(number, registered.schema_type, registered.schema_str)
        work = Decode(FolderRegistry({number: schema}, {}, f"history {seed}"), schema, None, "v", "v", NULL, None)
        with contextlib.suppress(SchemaConflictError):
            layout.root = grown(layout, work)
            (batch,) = DecodeForTable(**vars(work), columns=layout.root)([pa.record_batch({"v": [data]})])
            (row,) = batch.to_pylist()
            rows[0, offset] = row["_error"] or without_nulls(row["v"])
    assert rows == model.rows
