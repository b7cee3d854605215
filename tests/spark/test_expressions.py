"""`decode_column` and `encode_column` in the places where a query may have an expression."""

import functools

import pytest
from pyspark.sql import functions as f

from odradek.spark_jobs.schemas import decode_column, encode_column, from_schema_registry, to_schema_registry
from tests.site.test_start import blocks
from tests.spark.test_typed_writes import ORDER, READ, SMALL, sink
from tests.spark.topics import make_topic

HEAD = b"\0\0\0\0\1"


@pytest.fixture
def small(tmp_path):
    """Both functions, for a record with the integer `n`."""
    (tmp_path / "1.avsc").write_text(SMALL)
    return [functools.partial(each, registry=str(tmp_path), schema_id=1) for each in (decode_column, encode_column)]


@pytest.mark.parametrize("name", READ)
def test_they_give_the_results_of_the_frame_calls(spark, shared_registry, name):
    rows, where = spark.range(0, 3, 1, 1).selectExpr(ORDER), {"registry": shared_registry.url, "subject": f"as-{name}"}
    encoded = to_schema_registry(rows, **where, format=name, register=True)
    value = encode_column("value", **where)
    assert rows.select(value).collect() == encoded.collect()
    ours, theirs = rows.select(decode_column(value, **where)), from_schema_registry(encoded, **where)
    assert (ours.schema, ours.collect()) == (theirs.schema, theirs.collect())


def test_the_manuals_join_and_a_union_of_streams(spark, cluster, shared_registry):
    url, servers = shared_registry.url, {"kafka.bootstrap.servers": cluster.bootstrap}
    program, streams = blocks("../spark/expressions.md", "python")[0], []
    for name, field in (("orders", "5 AS amount"), ("countries", "'Czechia' AS name")):
        topic, rows = make_topic(cluster, 1), spark.sql(f"SELECT struct('CZ' AS country, {field}) AS value")
        encoded = to_schema_registry(rows, url, subject=f"{topic}-value", register=True)
        encoded.write.format("odradek").options(**sink(cluster, topic)).save()
        program = program.replace(name, topic)
        records = spark.readStream.format("odradek").load(**servers, subscribe=topic, startingOffsets="earliest")
        streams.append(records.select(decode_column("value", url, subject=f"{topic}-value")["country"]))
    exec(program, names := {"spark": spark, "cluster": servers, "registry": url})
    assert names["joined"].collect() == [("CZ", 5, "Czechia")]
    writer = streams[0].union(streams[1]).writeStream.format("memory").queryName("united")
    writer.trigger(availableNow=True).start().awaitTermination()
    assert spark.table("united").collect() == [("CZ",)] * 2


def test_several_in_one_projection_filter_and_aggregate(spark, small):
    decode, encode = small
    key, value = (encode(f.expr(f"struct({each} AS n)")) for each in ("id % 2", "id"))
    records = spark.range(0, 6, 1, 1).select(key.alias("key"), value)
    assert records.select(decode("key"), decode("value")).select("key.n", "value.n").collect()[3] == (1, 3)
    sums = records.where(decode("value").n > 1).groupBy(decode("key").n).agg(f.sum(decode("value").n))
    assert sorted(sums.collect()) == [(0, 6), (1, 8)]


def test_modes_and_schema_headers(spark, small):
    decode, encode = small
    columns = "key binary, value binary, headers array<struct<key:string,value:binary>>"
    records = spark.createDataFrame([(b"\2", HEAD + b"\4", [("__key_schema_id", HEAD)])], columns).coalesce(1)
    large = f.expr("struct(4000000000 AS n)")
    with_headers = [decode(each, headers="headers").n for each in ("key", "value")]
    nulls = [decode("key", mode="null"), encode(large, mode="null"), decode(f.when(f.lit(False), f.col("key")))]
    assert records.select(*with_headers, *nulls).collect() == [(1, 2, None, None, None)]
    for column, reason in (
        (decode("key"), "cannot decode the key"),
        (encode(large), "field n: 4000000000 is out of range"),
        (encode(f.expr("struct('a' AS n)"), mode="null"), "field n: the type string cannot be written as int"),
        (encode(f.expr("struct(parse_json('1') AS n)")), "the type variant is not supported"),
    ):
        with pytest.raises(Exception, match=reason):
            records.select(column).collect()


def test_what_only_the_frame_calls_can_do_is_refused(spark, small):
    decode, encode = small
    with pytest.raises(ValueError, match="For dead letters, use from_schema_registry"):
        decode("value", mode="dead-letter")
    with pytest.raises(ValueError, match="cannot derive a schema"):
        encode("value", register=True)
    with pytest.raises(TypeError, match="from_schema_registry takes a DataFrame"):
        decode(spark.range(1))


def test_the_null_mode_warns_once_of_tombstones(spark, shared_registry, caplog):
    where = {"registry": shared_registry.url, "subject": "warned-value", "schema": SMALL, "register": True}
    rows = spark.sql("SELECT struct(1 AS n) AS value")
    for mode, calls in (("fail", []), *[("null", ["encode_column", "to_schema_registry"])] * 2):
        encode_column("value", **where, mode=mode)
        to_schema_registry(rows, **where, mode=mode)
        assert [each.split()[0] for each in caplog.messages if "tombstone, which deletes its key" in each] == calls
    encode_column("key", **where | {"subject": "warned-key"}, mode="null")
    assert "rejects a record without a key" in caplog.messages[-1]
