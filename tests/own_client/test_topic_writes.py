"""`write_topic` on a real cluster with a login and a registry."""

import asyncio
import io
import json
import math
import signal
import subprocess
import sys
from datetime import UTC, date, datetime
from decimal import Decimal
from uuid import UUID

import duckdb
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek import Cluster, ClusterError, read_topic, write_topic
from odradek.client import key_placement
from odradek.client.key_placement import PARTITIONERS
from odradek.errors import RowValueError, TopicWarning
from odradek.frames.records import spread
from odradek.topic_io import progress
from tests.own_client import random_frames

pytestmark = pytest.mark.filterwarnings("error::odradek.errors.TopicWarning")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(security="SASL_PLAINTEXT", schema_registry=True) as running:
        yield running


@pytest.fixture
def topic(cluster, request):
    name = "".join(filter(str.isalnum, request.node.name))
    cluster.create_topic(name, 3)
    return name


@pytest.fixture
def single_batches(monkeypatch):
    monkeypatch.setattr(spread, "GATHER_BATCHES", 1)


def stored(cluster, topic):
    return sorted(((each.key, each.value) for each in cluster.consume(topic)), key=repr)


def stream(*columns):
    batches = [pa.record_batch({"n": each}) for each in columns]
    return pa.RecordBatchReader.from_batches(batches[0].schema, batches)


@pytest.mark.parametrize("form", [None, "avro", "protobuf"])
@pytest.mark.parametrize("library", random_frames.LIBRARIES)
def test_frames_of_every_type_are_read_back_equal(cluster, topic, library, form):
    for seed in range(2):
        name, table = f"{topic}-{seed}", random_frames.table(seed, library, form)
        frame, options = random_frames.LIBRARIES[library](table), {"format": form, "register": True} if form else {}
        cluster.create_topic(name, 2)
        assert write_topic(frame, name, cluster, key="id", **options) == len(table)
        types = None if form else random_frames.read_types(table.schema)
        found = read_topic(name, cluster, types=types)
        for column in table.column_names:
            by_id = dict(zip(found["id"].to_pylist(), random_frames.plain(found[column]), strict=True))
            assert by_id == dict(enumerate(random_frames.plain(table[column]))), (seed, column)


def test_the_records_are_json_with_keys_as_text(cluster, topic):
    frame = duckdb.sql(
        """select 7 id, 19.90::decimal(9,2) price, 'é"\n' note, timestamp_s '2026-01-02 03:04:05' placed, [1] items"""
    )
    assert write_topic(frame, topic, cluster, key="id", timestamp="placed", compression="zstd") == 1
    (record,) = cluster.consume(topic)
    text = '{"id":7,"price":19.90,"note":"é\\"\\n","placed":"2026-01-02T03:04:05.000000","items":[1]}'
    assert (record.key, record.value.decode(), record.partition) == (b"7", text, PARTITIONERS["java"](b"7", 3))
    assert record.timestamp == datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC).timestamp() * 1000


def test_times_of_pandas_that_lose_nothing_are_written(cluster, topic):
    times = pd.Series(pd.to_datetime(["2026-10-25 00:30:00.000001", None], utc=True)).dt.as_unit("ns")
    frame = pd.DataFrame(
        {"at": times, "day": times.dt.date, "own": times.dt.tz_convert("Europe/Berlin").astype(object)}
    )
    assert write_topic(frame, topic, cluster, timestamp="at") == 2
    text = "2026-10-25T00:30:00.000001Z"
    expected = [{"at": text, "day": "2026-10-25", "own": text}, dict.fromkeys(frame)]
    assert [json.loads(value) for _, value in stored(cluster, topic)] == expected


def test_only_a_named_index_of_pandas_is_written(cluster, topic):
    frame = pd.DataFrame({"n": [1, 2, 3]})
    for each in (frame[frame.n != 2].iloc[[1]], frame[:1].rename_axis("row"), frame[1:2].set_index([["a"], "n"])):
        write_topic(each, topic, cluster)
    assert [json.loads(value) for _, value in stored(cluster, topic)] == [{"n": 1, "row": 0}, {"n": 2}, {"n": 3}]
    assert write_topic(frame.set_index("n", drop=False), topic, cluster) == 3


@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        (pa.array([0, 1], pa.timestamp("ns")), "field n: 1970-01-01 00:00:00.000000001 has more digits"),
        (pa.array([0, 2**62], pa.timestamp("s")), "is out of range"),
        (pa.array([[], [0, 1]], pa.large_list(pa.timestamp("ns", "UTC"))), "has more digits"),
        (pa.array([0, 86_400], pa.time32("s")), "is no time from 00:00"),
        (pa.array([0.5, float("nan")]), "nan is not a JSON number"),
    ],
)
def test_a_value_that_would_change_names_its_row(cluster, topic, single_batches, bad, reason):
    with pytest.raises(RowValueError, match=f"^row 3: .*{reason}.*; the first 2 rows are stored$") as raised:
        write_topic(stream(bad[:1], bad[:1], bad), topic, cluster)
    assert (raised.value.row, raised.value.stored, len(cluster.consume(topic))) == (3, 2, 2)


@pytest.mark.parametrize(
    ("frame", "options", "reason"),
    [
        (pl.DataFrame({"n": [1]}).lazy(), {}, "expected a data frame"),
        (pd.DataFrame({"n": pd.to_timedelta([1])}), {}, "field n: the type duration"),
        (pd.DataFrame({"n": pd.period_range("2026", periods=1)}), {}, "field n: the type extension"),
        (pd.DataFrame({"n": [date(2026, 1, 1), datetime(2026, 1, 1, 5)]}), {}, "row 1: field n: .* would become"),
        (pd.DataFrame({"n": [datetime(2026, 1, 1, tzinfo=UTC), datetime(2026, 1, 1)]}), {}, "row 1: field n: "),
        (pd.DataFrame({"n": [pd.Timestamp(1)]}, dtype=object), {}, "row 0: field n: .*000000001"),
        (pd.DataFrame({"n": [b"a", "b"]}), {}, "row 1: field n: 'b' would become b'b'"),
        (pd.DataFrame({"n": [{"at": [pd.Timestamp(0), pd.Timestamp(1)]}]}), {}, "row 0: field n: .*000000001"),
        (pd.DataFrame({"n": [[b"a"], ["b"]]}), {}, "row 1: field n: 'b' would become b'b'"),
        (pd.DataFrame({"n": [1.5, True]}), {}, "row 1: field n: True would become 1.0"),
        (pd.DataFrame({"n": [[1.5], [2.5, True]]}), {}, "row 1: field n: True would become 1.0"),
        (pd.DataFrame({"n": [np.array([1.5]), np.array([2**53 + 1])]}), {}, "9007199254740993"),
        (pd.DataFrame({"n": [{"a": 1.5}, {"a": False}]}), {}, "row 1: field n: False would become 0.0"),
        (pd.DataFrame({"n": pd.Categorical([b"a", "b"])}), {}, "row 1: field n: 'b' would become b'b'"),
        (pd.DataFrame({"a": [1, 2]}, pd.Index([1.5, True], name="n")), {}, "row 1: field n: True would"),
        (pd.DataFrame({"n": [7, 7]}).groupby("n").agg({"n": "count"}), {}, "both named 'n'"),
        (pl.DataFrame({"n": [UUID(int=1)]}), {}, "field n: the type Object"),
        (duckdb.sql("select timetz '12:00:00+02' n"), {}, "field n: the type TIME WITH TIME ZONE"),
        (pd.DataFrame({"n": [1, None]}), {"key": "n"}, "has floats"),
        (pd.DataFrame({"n": [1]}), {"key": "id"}, "no single column 'id'; the columns are n"),
        (pd.DataFrame({"n": [1], "value": ["a"]}), {"values": "text"}, "so drop n"),
    ],
)
def test_a_frame_that_cannot_be_written_is_refused_at_once(cluster, frame, options, reason):
    with pytest.raises((TypeError, ValueError), match=reason):
        write_topic(frame, "never", cluster, **options)


def test_the_objects_of_pandas_that_arrow_keeps_are_written(cluster):
    objects = [{"n": [1, 2.5, math.nan], "at": pd.Timestamp(1000)}, {"n": np.array([0.5]), "is": np.True_}, math.nan]
    write_topic(pd.DataFrame({"o": objects}), "objects", cluster)
    assert [json.loads(each.value)["o"] for each in cluster.consume("objects")] == [
        {"n": [1, 2.5, None], "at": "1970-01-01T00:00:00.000001", "is": None},
        {"n": [0.5], "at": None, "is": True},
        None,
    ]


WITHOUT_PANDAS = """
import datetime, decimal, json, sys, odradek, polars
row = {"id": 1, "paid": True, "price": decimal.Decimal("1.50"), "at": datetime.datetime.now(datetime.UTC)}
frame = polars.DataFrame([row | {"note": 'a "b"', "lines": [{"weight": 2.0}]}, row | {"note": None, "lines": []}])
cluster, config, registry = json.loads(sys.argv[1])
for topic in ("plain", "avro"):
    options = {"register": True, "format": topic} if topic != "plain" else {}
    odradek.write_topic(frame, topic, cluster, key="id", config=config, registry=registry, **options)
    odradek.write_topic(odradek.read_topic(topic, cluster, config=config, values="bytes"), "raw", cluster,
                        config=config, values="bytes", timestamp="_kafka_timestamp")
    assert "pandas" not in sys.modules, topic
"""


def test_a_write_does_not_import_pandas(cluster):
    """Many of pyarrow's conversions do, which takes longer than writing 100,000 rows."""
    login = dict(cluster.schema_registry.client_config)
    registry = login.pop("url")
    access = [cluster.bootstrap_servers, cluster.client_config | login, registry]
    subprocess.run([sys.executable, "-c", WITHOUT_PANDAS, json.dumps(access)], check=True)


def test_a_record_that_the_topic_refuses_names_its_row(cluster):
    cluster.create_topic("small", config={"max.message.bytes": 2000})
    with pytest.raises(ClusterError, match=r"begins with row 70: .*; the first 70 rows are stored$"):
        write_topic(pa.table({"text": ["x" * (3000 if n == 70 else 50) for n in range(99)]}), "small", cluster)
    assert len(cluster.consume("small")) == 70


def test_a_lost_response_stores_no_row_twice(cluster, topic):
    with cluster.inject("Produce", topic=topic, disconnect=True, applied=True):
        assert write_topic(pa.table({"n": range(50)}), topic, cluster, key="n") == 50
    assert len(cluster.consume(topic)) == 50


def test_the_subjects_of_the_topic_encode_keys_and_values(cluster, topic):
    registry = SchemaRegistryClient(cluster.schema_registry.client_config)
    price = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    fields = [{"name": "id", "type": "int"}, {"name": "price", "type": price}]
    registry.register_schema(f"{topic}-key", Schema('"long"', "AVRO"))
    registry.register_schema(f"{topic}-value", Schema(json.dumps({"type": "record", "name": "R", "fields": fields})))
    write_topic(pl.DataFrame({"id": [7], "price": [Decimal("19.9")]}), topic, cluster, key="id")
    ((key, value),), decode = stored(cluster, topic), AvroDeserializer(registry)
    assert decode(key, SerializationContext(topic, MessageField.KEY)) == 7
    assert decode(value, SerializationContext(topic, MessageField.VALUE)) == {"id": 7, "price": Decimal("19.90")}
    with pytest.raises(RowValueError, match=r"row 1: .*field id: 4294967296 is out of range.*no row is stored"):
        write_topic(pl.DataFrame({"id": [1, 2**32], "price": [1, 2]}), topic, cluster)


@pytest.mark.parametrize("values", ["json", "bytes"])
def test_rows_that_were_read_keep_their_keys_headers_and_tombstones(cluster, topic, values):
    cluster.produce(topic, '{"n":1}', None, key=b"\xff", headers={"trace": "a", "__value_schema_id": b"\0\0\0\0\1"})
    write_topic(pl.DataFrame(read_topic(topic, cluster, values=values)), f"{topic}-copy", cluster, values=values)
    headers = cluster.consume(topic)[0].headers[: 1 if values == "json" else 2]
    assert [each[:3] for each in cluster.consume(f"{topic}-copy")] == [
        (b'{"n":1}', b"\xff", headers),
        (None, b"\xff", headers),
    ]


def test_keys_follow_confluent_kafka(cluster, topic, caplog):
    def theirs(numbers):
        producer = Producer(cluster.client_config)
        for number in numbers:
            producer.produce(topic, "{}", str(number))
        assert producer.flush(30) == 0

    theirs(range(5))
    with pytest.raises(TopicWarning, match='add partitioner="librdkafka"'):
        write_topic(pa.table({"id": range(30)}), topic, cluster, key="id")
    write_topic(pa.table({"id": range(5)}), topic, cluster, key="id", partitioner="librdkafka")
    theirs(range(30))
    write_topic(pa.table({"id": range(30)}), topic, cluster, key="id")
    assert len({(each.key, each.partition) for each in cluster.consume(topic)}) == 30
    assert "follow librdkafka's hash" in caplog.text


def test_keys_that_cannot_be_read_at_once_are_awaited_or_warned_of(cluster, topic, monkeypatch):
    frame = pa.table({"id": range(30)})
    write_topic(frame, topic, cluster, key="id", partitioner="librdkafka")
    with cluster.inject("ListOffsets", topic=topic, error="NOT_LEADER_OR_FOLLOWER"):
        write_topic(frame, topic, cluster, key="id")
    assert len({(each.key, each.partition) for each in cluster.consume(topic)}) == 30
    monkeypatch.setattr(key_placement, "_TIMEOUT_MS", 300)
    failing = cluster.inject("Fetch", topic=topic, error="NOT_LEADER_OR_FOLLOWER", times=None)
    with failing, pytest.raises(TopicWarning, match="could not be read"):
        write_topic(frame, topic, cluster, key="id")
    with cluster.inject("Fetch", topic=topic, error="TOPIC_AUTHORIZATION_FAILED"):
        assert write_topic(frame, topic, cluster, key="id") == 30


def test_ctrl_c_says_what_is_stored(cluster, topic, single_batches, request):
    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a test runner in the background ignores it
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, before))

    def batches():
        yield pa.record_batch({"n": [1]})
        signal.raise_signal(signal.SIGINT)

    with pytest.raises(KeyboardInterrupt) as raised:
        write_topic(pa.RecordBatchReader.from_batches(pa.schema({"n": pa.int64()}), batches()), topic, cluster)
    assert raised.value.__notes__ == ["write_topic has stopped: no row is stored, and 1 more may be"]


def test_it_shows_progress_and_works_in_an_event_loop(cluster, topic, monkeypatch):
    async def write():
        return write_topic(pl.DataFrame({"n": [1, 2]}), topic, cluster, progress=True)

    monkeypatch.setattr(progress, "_QUIET_MS", 0)
    monkeypatch.setattr("sys.stderr", shown := io.StringIO())
    assert asyncio.run(write()) == 2
    assert "% records: " in shown.getvalue()


def test_a_failed_write_leaves_duckdb_usable(cluster, topic):
    with duckdb.connect() as connection:
        with pytest.raises(RowValueError) as failure:
            write_topic(connection.sql("SELECT 'nan'::double AS d"), topic, cluster)
        assert (failure.value.row, connection.sql("SELECT 1").fetchall()) == (0, [(1,)])


def test_values_that_were_read_whole_are_not_wrapped_in_json(cluster, topic):
    cluster.produce(topic, b"\xffx")
    frame = read_topic(topic, cluster, values="bytes")
    with pytest.raises(ValueError, match='pass values="bytes"'):
        write_topic(frame, topic, cluster)
    write_topic(frame, topic, cluster, values="bytes")
    assert stored(cluster, topic) == [(None, b"\xffx")] * 2
