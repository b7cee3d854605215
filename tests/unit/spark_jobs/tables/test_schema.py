"""How a table's schema follows the values', and the options that `table` rejects before Spark starts."""

import pytest
from click.testing import CliRunner
from pyspark.sql import types as t

from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.tables.schema import SchemaConflictError, additions, merged, sql_type, value_columns


def struct(**fields):
    return t.StructType([t.StructField(name, kind) for name, kind in fields.items()])


def test_stored_types():
    decoded = struct(a=t.IntegerType(), b=t.ArrayType(t.FloatType(), False), c=struct(), d=t.NullType())
    assert value_columns(decoded).simpleString() == "struct<a:bigint,b:array<double>,c:boolean,d:string>"
    assert value_columns(t.StringType()) == struct(value=t.StringType())


def test_new_fields_are_added_at_any_depth_and_none_is_dropped():
    text = t.StringType()
    old = struct(gone=text, items=t.ArrayType(struct(a=text)), parts=t.MapType(text, struct(a=text)))
    new = struct(top=text, ITEMS=t.ArrayType(struct(b=text, A=text)), parts=t.MapType(text, struct(c=text)))
    both = merged(old, new)
    assert both.names == ["gone", "items", "parts", "top"]
    assert [path for path, _ in additions(old, both)] == [("items", "element", "b"), ("parts", "value", "c"), ("top",)]


@pytest.mark.parametrize(
    ("decoded", "message"),
    [
        (struct(a=struct(b=t.DoubleType())), "column a.b is bigint in the table and double in the schema"),
        (struct(a=t.StringType()), "column a is struct<b:bigint> in the table and string in the schema"),
        (struct(x=t.LongType(), X=t.LongType()), "field names differ only in case"),
        (struct(_Kafka_Key=t.LongType()), "is reserved"),
    ],
)
def test_conflicts(decoded, message):
    with pytest.raises(SchemaConflictError, match=message):
        merged(struct(a=struct(b=t.LongType())), value_columns(decoded))


def test_field_names_are_quoted():
    assert sql_type(t.ArrayType(struct(**{"a`> b": t.LongType()}))) == "array<struct<`a``> b`: bigint>>"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--json-schema", "broken.json"], "--json-schema broken.json: "),
        (["--json-schema", "broken.json", "--registry", "."], "cannot be combined"),
        (["--registry", "missing"], "--schema-registry: cannot read missing as a folder"),
        (["--message", "Order"], "need --schema-registry"),
        (["--schema-registry", "missing"], "--schema-registry: cannot read missing as a folder"),
        (["--schema-registry", ""], "must not be empty"),
        (["--decode"], "--decode needs --schema-registry or ODRADEK_SCHEMA_REGISTRY"),
        (["--partition-by", "week(at)"], "expected hour, day or month"),
        (["--partition-by", "day", "--partition-by", "hour"], "names the column _kafka_timestamp twice"),
        (["--partition-by", "day(_kafka_offset)"], "the column is bigint; expected timestamp"),
        (["--table-property", "odradek.mode=upsert"], "is reserved"),
        (["--table-property", "team"], "is not KEY=VALUE"),
        (["--retention", "7"], "expected hours or days"),
        (["--retention", "7d", "--table-property", "delta.deletedFileRetentionDuration=1 day"], "--retention sets"),
        (["--iceberg-table", "a.b.c"], "needs --format iceberg"),
        (["--dead-letter-topic", "orders"], "is one of the topics that are read"),
        (["--dead-letter-topic", "no name"], "no name"),
        (["--option", "columns=value"], "needs all columns"),
        (["--option", "failOnDataLos=false"], "failOnDataLoss"),
    ],
)
def test_invalid_options(arguments, message, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(table, "with_jars", lambda *_: pytest.fail("the options were accepted"))
    (tmp_path / "broken.json").write_text("{")
    done = CliRunner().invoke(
        table.main, ["t", "--format", "delta", "--topics", "orders", "-b", "127.0.0.1:1", *arguments]
    )
    assert done.exit_code in (1, 2)
    assert message in done.stderr
