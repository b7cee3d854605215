"""Columns without a recorded meaning, as earlier releases left them, under schemas that have changed since."""

import json

from tests.spark.tables import Record, read_table, send, sql_name, table_command, values
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic

# ruff: noqa: F811


def test_string_columns_remain_text_or_json(job, kind, cluster, tmp_path):
    topic, path, schema = make_topic(cluster, 1), tmp_path / "t", tmp_path / "schema.json"
    text, either, at = {"type": "string"}, {"type": ["string", "integer"]}, "2026-01-02T01:00:00+01:00"

    def run(code, time):
        item = {"properties": {"code": code, "any": either}}
        schema.write_text(json.dumps({"properties": {"items": {"type": "array", "items": item}, "at": time}}))
        send(cluster, topic, [Record(None, json.dumps({"items": [{"code": "A7", "any": "A7"}], "at": at}).encode())])
        job.run(*table_command(cluster, kind, path, topic, "--json-schema", schema, "--no-compact"))

    run(text, text)
    job.sql(f"ALTER TABLE {sql_name(job, kind, path)} UNSET TBLPROPERTIES ('odradek.columns')")
    run(either, {**text, "format": "date-time"})
    row = {"items": [{"code": "A7", "any": '"A7"'}], "at": at}
    assert values(read_table(kind, path)) == [row, row]
