"""`read_topic`, `scan_topic` and `consume_topic` on a real cluster with a login and a registry."""

import asyncio
import io
import json
import os
import pty
import signal
import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from odradek import Cluster, ClusterError, consume_topic, read_topic, scan_topic
from odradek.errors import RecordValueError, TopicWarning
from odradek.frames.reading import raw
from odradek.frames.records import spread
from odradek.network.client.cluster_client import ClusterClient
from odradek.topic_io import fetching, progress, reading
from tests.support.cluster import python_environment
from tests.support.polling import eventually

pytestmark = pytest.mark.filterwarnings("error::odradek.errors.TopicWarning")


@pytest.fixture(scope="module")
def cluster():
    settings = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
    with Cluster(config=settings, security="SASL_SSL", schema_registry=True) as running:
        yield running


@pytest.fixture
def topic(cluster, request):
    name = "".join(filter(str.isalnum, request.node.name))
    cluster.create_topic(name, 2)
    return name


@pytest.fixture
def small_pieces(monkeypatch):
    """Each batch is fetched and decoded by itself, and the first fixes the columns of a scan."""
    monkeypatch.setattr(fetching, "_SETTINGS", fetching._SETTINGS._replace(partition_bytes=1, response_bytes=1))
    monkeypatch.setattr(spread, "GATHER_BATCHES", 1)
    monkeypatch.setattr(raw, "_UNCOMPACTED_BYTES", 1)
    monkeypatch.setattr(reading, "SAMPLE_BYTES", 1)


def put(cluster, topic, *numbers, **more):
    cluster.produce(topic, *(None if each is None else json.dumps({"n": each}) for each in numbers), **more)


def numbers(table):
    return table["n"].to_pylist() if len(table) else []


def delete_before(cluster, topic, offset):
    admin = AdminClient(cluster.client_config)
    for each in admin.delete_records([TopicPartition(topic, 0, offset)]).values():
        each.result()


def test_a_row_has_the_record_and_then_the_value(cluster, topic):
    put(cluster, topic, None, partition=1, key="gone", timestamp=2000)
    put(cluster, topic, 2**62 + 1, partition=0, key="k", headers={"h": "v"}, timestamp=1000)
    table = read_topic(topic, cluster)
    assert list(table.to_pylist()[0].items()) == [
        ("_kafka_topic", topic),
        ("_kafka_partition", 0),
        ("_kafka_offset", 0),
        ("_kafka_timestamp", datetime.fromtimestamp(1, UTC)),
        ("_kafka_key", b"k"),
        ("_kafka_headers", [{"key": "h", "value": b"v"}]),
        ("_kafka_tombstone", False),
        ("n", 2**62 + 1),
    ]
    assert table["_kafka_tombstone"].to_pylist() == [False, True]
    assert table.to_pandas(types_mapper=pd.ArrowDtype)["n"].max() == 2**62 + 1
    for source in (lambda: table, lambda: scan_topic(topic, cluster)):
        assert pl.DataFrame(source())["n"].max() == 2**62 + 1
        assert duckdb.from_arrow(source()).max("n").fetchall() == [(2**62 + 1,)]


def test_text_bytes_and_nulls(cluster, topic):
    assert pl.DataFrame(read_topic(topic, cluster)).is_empty()
    cluster.produce(topic, "é", b"\xff", None)
    assert read_topic(topic, cluster, values="bytes")["value"].to_pylist() == ["é".encode(), b"\xff", None]
    with pytest.raises(RecordValueError, match=r'-0, offset 1: .*values="bytes".*on_error="null"') as failure:
        read_topic(topic, cluster, values="text")
    assert (failure.value.partition, failure.value.offset) == (0, 1)
    with pytest.warns(TopicWarning, match="1 value of .* became null"):
        table = read_topic(topic, cluster, values="text", on_error="null")
    assert (table["value"].to_pylist(), table["_kafka_error"].null_count) == (["é", None, None], 2)


def test_selection(cluster, topic):
    for number, partition, seconds in ((0, 0, 10), (1, 0, 30), (2, 0, 15), (3, 1, 20), (4, 1, 40)):
        put(cluster, topic, number, partition=partition, timestamp=seconds * 10**11)
    at = datetime.fromtimestamp(20 * 10**8, UTC)
    for options, expected in (
        ({"since": at}, [1, 3, 4]),
        ({"until": at.isoformat()}, [0, 2]),
        ({"since": 15 * 10**11, "until": 30 * 10**11}, [2, 3]),
        ({"until": timedelta(days=365 * 50)}, []),
        ({"last": 2}, [3, 4]),
        ({"partitions": 1}, [3, 4]),
        ({"partitions": [0], "last": 1}, [2]),
    ):
        assert numbers(read_topic(topic, cluster, **options)) == expected, options


@pytest.mark.parametrize(
    ("options", "kind", "text"),
    [
        ({"since": "yesterday"}, ValueError, "^since 'yesterday' is not"),
        ({"since": "1h", "last": 1}, ValueError, "cannot be combined"),
        ({"values": "avro"}, ValueError, "expected 'json'"),
        ({"types": {"n": int}}, TypeError, "type of n must be"),
        ({"partitions": [2]}, ClusterError, "has no partition 2"),
        ({"version": 3}, ClusterError, "versions/3"),
        ({"config": {"sasl.password": "wrong"}}, ClusterError, "password in the config= settings"),
    ],
    ids=range(7),
)
def test_bad_arguments(cluster, topic, options, kind, text):
    with pytest.raises(kind, match=text):
        scan_topic(topic, cluster, **options)


def test_only_committed_records_count(cluster, topic):
    producer = Producer(cluster.client_config | {"transactional.id": topic})
    producer.init_transactions()
    for number, end in enumerate((producer.commit_transaction, producer.abort_transaction, producer.flush)):
        producer.begin_transaction()
        producer.produce(topic, json.dumps({"n": number}), partition=0)
        producer.flush()
        end()
    put(cluster, topic, 3)
    with pytest.warns(TopicWarning, match="open transaction"):
        assert numbers(read_topic(topic, cluster)) == [0]
    producer.abort_transaction()
    eventually(lambda: len(cluster.consume(topic)) == 2, "the marker")
    assert numbers(read_topic(topic, cluster)) == [0, 3]


def test_the_latest_row_of_each_key(cluster, topic, small_pieces):
    for key, number, partition, timestamp in (
        ("skewed", 1, 0, 9), ("skewed", 2, 0, 5),
        ("moved", 3, 0, 9), ("moved", 4, 1, 5),
        ("deleted", 5, 0, 1), ("deleted", None, 1, 2),
        ("again", None, 1, 1), ("again", 6, 1, 1),
        ("", 7, 1, 1),
    ):  # fmt: skip
        put(cluster, topic, number, key=key, partition=partition, timestamp=timestamp)
    assert numbers(read_topic(topic, cluster, latest=True)) == [2, 3, 6, 7]
    put(cluster, topic, 8, 9, partition=1)
    with pytest.warns(TopicWarning, match="2 records without a key"):
        assert sorted(numbers(scan_topic(topic, cluster, latest=True).read_all())) == [2, 3, 6, 7, 8, 9]


def test_a_scan_ends_where_the_topic_did_and_reports_deleted_records(cluster, topic, small_pieces):
    for number in range(6):
        put(cluster, topic, number)
    reader = scan_topic(topic, cluster)
    put(cluster, topic, 6)
    delete_before(cluster, topic, 4)
    with pytest.warns(TopicWarning, match=r"offsets \d to 3 .* were deleted"):
        assert numbers(reader.read_all()) in ([0, 4, 5], [0, 1, 4, 5])


def test_no_library_takes_a_failed_scan_for_a_whole_one(cluster, topic, small_pieces):
    put(cluster, topic, 1)
    cluster.produce(topic, '{"late": 1}')
    reader = scan_topic(topic, cluster)
    for take in (pa.table, pl.DataFrame, lambda each: duckdb.from_arrow(each).fetchall()):
        for each in (reader, scan_topic(topic, cluster)):
            with pytest.raises(Exception, match="offset 1: field late: it appears only after"):
                take(each)
    assert scan_topic(topic, cluster, types={"late": pa.int8()}).read_all()["late"].to_pylist() == [None, 1]


def serialized(cluster, topic, serializer, schema, value):
    encode = serializer(
        schema_registry_client=SchemaRegistryClient(cluster.schema_registry.client_config),
        schema_str=json.dumps(schema),
    )
    cluster.produce(topic, encode(value, SerializationContext(topic, MessageField.VALUE)))


def test_a_subject_gives_the_types_and_a_removed_field_is_kept(cluster, topic):
    price = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}}
    old = {"type": "record", "name": "Order", "fields": [price, {"name": "note", "type": "string", "default": ""}]}
    serialized(cluster, topic, AvroSerializer, old, {"price": Decimal("19.90"), "note": "gift"})
    assert read_topic(topic, cluster)["price"].type == pa.decimal128(6, 2)
    serialized(cluster, topic, AvroSerializer, old | {"fields": [price]}, {"price": Decimal("100.00")})
    with consume_topic(topic, cluster, group=topic) as portion:
        assert pl.DataFrame(portion.table).select("price", "note").rows() == [(Decimal("19.90"), "gift"), (100, None)]
    with pytest.warns(TopicWarning, match="lacks: note$"):
        assert "note" not in read_topic(topic, cluster, version=2).column_names
    assert read_topic(topic, cluster, version=1)["note"].to_pylist() == ["gift", ""]
    put(cluster, topic, 1)
    with pytest.raises(RecordValueError, match="offset 2: the value begins with byte 123"):
        read_topic(topic, cluster, version=1)


def test_a_property_that_the_json_schema_does_not_declare_stops_a_group(cluster, topic):
    inner = {"type": "object", "properties": {"a": {"type": "integer"}}}
    schema = {"title": "T", "type": "object", "properties": {"items": {"type": "array", "items": inner}}}
    serialized(cluster, topic, JSONSerializer, schema, {"items": [{"a": 1}]})
    assert read_topic(topic, cluster)["items"].to_pylist() == [[{"a": 1}]]
    serialized(cluster, topic, JSONSerializer, schema, {"items": [{"a": 1, "b": 2}]})
    with (
        pytest.raises(RecordValueError, match=r"offset 1: field items\.b: the schema does not declare it"),
        consume_topic(topic, cluster, group=topic),
    ):
        pass
    assert read_topic(topic, cluster, values="json")["items"][1].as_py() == [{"a": 1, "b": 2}]


def test_the_cluster_is_found_as_by_the_commands(cluster, topic, tmp_path, monkeypatch):
    put(cluster, topic, 1)
    (tmp_path / "client").write_text("".join(f"{key}={value}\n" for key, value in cluster.client_config.items()))
    (tmp_path / "profiles").write_text(f'[p]\nbootstrap-server="{cluster.bootstrap_servers}"\ncommand-config="client"')
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with pytest.raises(ClusterError, match=r"no cluster is specified.*use cluster="):
        read_topic(topic)
    monkeypatch.setenv("ODRADEK_PROFILES", str(tmp_path / "profiles"))
    for options in ({"config": cluster.client_config}, {"config": tmp_path / "client"}, {"profile": "p"}):
        assert numbers(read_topic(topic, **options)) == [1]
    monkeypatch.setenv("ODRADEK_PROFILE", "p")
    assert numbers(read_topic(topic)) == [1]
    monkeypatch.setenv("ODRADEK_SCHEMA_REGISTRY", str(tmp_path / "missing"))
    with pytest.raises(ClusterError, match="missing"):
        read_topic(topic)
    assert numbers(read_topic(topic, cluster)) == [1]


def test_a_group_gets_every_record_in_portions(cluster, topic):
    put(cluster, topic, *range(5), partition=0)
    put(cluster, topic, 5, 6, partition=1)
    with pytest.raises(KeyError), consume_topic(topic, cluster, group=topic):
        raise KeyError
    assert cluster.committed(topic, topic) == {}
    portions = []
    for limit in (1, 16, 24, 8, 8):
        with consume_topic(topic, cluster, group=topic, max_bytes=limit) as portion:
            portions.append((numbers(portion.table), portion.has_more))
    assert [(len(rows), has_more) for rows, has_more in portions] == [(1, 1), (2, 1), (3, 1), (1, 0), (0, 0)]
    assert sorted(each for rows, _ in portions for each in rows) == list(range(7))
    assert cluster.committed(topic, topic) == {0: 5, 1: 2}


def test_headers_count_towards_the_size_of_a_portion(cluster, topic):
    for number, headers in enumerate(({"a": "x" * 49, "b": "y" * 49}, {}, {"c": "z" * 99}, {"d": ""})):
        put(cluster, topic, number, headers=headers, partition=0)
    for limit, expected in ((223, [0, 1]), (117, [2, 3])):
        with consume_topic(topic, cluster, group=topic, max_bytes=limit) as portion:
            assert numbers(portion.table) == expected


def test_a_group_renews_unchanged_offsets(cluster, topic):
    for _ in range(2):
        with consume_topic(topic, cluster, group=topic):
            pass
    stored = read_topic("__consumer_offsets", cluster, values="bytes")["_kafka_key"].to_pylist()
    assert sum(topic.encode() in key for key in stored) == 4


def test_a_group_never_passes_a_record_that_it_has_not_delivered(cluster, topic):
    for number, timestamp in enumerate((10, 20, 5, 40, 25)):
        put(cluster, topic, number, timestamp=timestamp * 10**11)
    for options, expected in (({"since": 20 * 10**11, "until": 30 * 10**11}, [1, 2]), ({"since": "1ms"}, [3, 4])):
        with consume_topic(topic, cluster, group=topic, **options) as portion:
            assert (numbers(portion.table), portion.has_more) == (expected, False)


def test_a_group_hears_of_a_record_from_the_future_that_stops_it(cluster, topic):
    for number, timestamp in enumerate((10, 40, 10)):
        put(cluster, topic, number, timestamp=timestamp * 10**11)
    warning = pytest.warns(TopicWarning, match="-0 at offset 1, whose timestamp is in the future")
    with warning, consume_topic(topic, cluster, group=topic, until=timedelta(0)) as portion:
        assert numbers(portion.table) == [0]


def test_a_time_that_only_looks_like_milliseconds(cluster, topic):
    with pytest.raises(ValueError, match="2026-01-31"):
        read_topic(topic, cluster, since="20270111")
    with pytest.warns(TopicWarning, match="^until 1700000000 is read as milliseconds"):
        read_topic(topic, cluster, until=1_700_000_000)


def test_nulls_come_with_a_cure(cluster, topic):
    cluster.produce(topic, {"a": "n/a"}, {"a": 1}, partition=0)
    with pytest.warns(TopicWarning, match="types="):
        read_topic(topic, cluster, on_error="null")


def test_a_group_hears_of_deleted_records_and_of_a_new_topic(cluster, topic):
    put(cluster, topic, *range(5))
    with consume_topic(topic, cluster, group=topic, max_bytes=1):
        delete_before(cluster, topic, 3)
    with pytest.warns(TopicWarning, match="offsets 1 to 2"), consume_topic(topic, cluster, group=topic) as portion:
        assert (numbers(portion.table), portion.lost) == ([3, 4], {0: 2})
    consumer = Consumer(cluster.client_config | {"group.id": topic})
    consumer.commit(offsets=[TopicPartition(topic, 0, 99)], asynchronous=False)
    consumer.close()
    with (
        pytest.warns(TopicWarning, match="ends before offset 99"),
        consume_topic(topic, cluster, group=topic) as portion,
    ):
        assert numbers(portion.table) == [3, 4]


def test_a_group_does_not_commit_to_a_successor_of_its_topic(cluster, topic):
    put(cluster, topic, 1)
    with pytest.raises(ClusterError, match="was deleted"), consume_topic(topic, cluster, group=topic):  # noqa: PT012
        cluster.delete_topic(topic)
        cluster.create_topic(topic, 2)
    assert cluster.committed(topic, topic) == {}


def test_empty_responses_are_not_taken_for_the_end(cluster, topic, monkeypatch):
    put(cluster, topic, 1)
    real, empty = fetching.next_offset_after, [None] * 3
    monkeypatch.setattr(fetching, "next_offset_after", lambda records: empty.pop() if empty else real(records))
    assert numbers(read_topic(topic, cluster)) == [1]
    monkeypatch.setattr(fetching, "next_offset_after", lambda records: None)
    monkeypatch.setattr(ClusterClient, "failover_timeout_ms", 100)
    with pytest.raises(ClusterError, match="gives no records from offset 0"):
        read_topic(topic, cluster)


def test_a_group_refuses_members_and_skipping(cluster, topic):
    for options in ({"last": 1}, {"latest": True}):
        with pytest.raises(ValueError, match="would skip"), consume_topic(topic, cluster, group=topic, **options):
            pass
    consumer = Consumer(cluster.client_config | {"group.id": topic})
    consumer.subscribe([topic])
    eventually(lambda: consumer.poll(0.05) or consumer.assignment(), "the assignment")
    with pytest.raises(ClusterError, match="has 1 member"), consume_topic(topic, cluster, group=topic):
        pass
    with pytest.raises(ClusterError, match="has members now"), consume_topic(topic, cluster, group="late"):  # noqa: PT012
        late = Consumer(cluster.client_config | {"group.id": "late"})
        late.subscribe([topic])
        eventually(lambda: late.poll(0.05) or late.assignment(), "the assignment")
    late.close()
    consumer.close()


def test_a_notebook_shows_progress_inside_its_event_loop(cluster, topic, monkeypatch):
    put(cluster, topic, 1)
    monkeypatch.setattr(progress, "_QUIET_MS", 0)

    async def cell():
        return read_topic(topic, cluster)

    for module, is_shown in (("ipykernel.iostream", True), ("io", False)):
        monkeypatch.setattr(sys, "stderr", stream := type("Stream", (io.StringIO,), {"__module__": module})())
        assert numbers(asyncio.run(cell())) == [1]
        assert ("100% records: 1" in stream.getvalue() and stream.getvalue().endswith(" \r")) == is_shown


def test_a_terminal_shows_progress_unless_it_is_turned_off(cluster, topic, monkeypatch):
    put(cluster, topic, 1)
    monkeypatch.setattr(progress, "_QUIET_MS", 0)
    screen, terminal = pty.openpty()
    with open(screen, "rb", 0) as shown, open(terminal, "w") as stream, monkeypatch.context() as patch:
        patch.setattr(sys, "stderr", stream)
        read_topic(topic, cluster, progress=False)
        read_topic(topic, cluster)
        print("end", file=stream, flush=True)
        _, line, erased, *_ = shown.readline().decode().split("\r")
    assert line.endswith("100% records: 1")
    assert erased == " " * len(line)


def test_ctrl_c_stops_a_read_that_waits(cluster, topic):
    put(cluster, topic, 1)
    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with cluster.inject("Fetch", delay=20, topic=topic) as fault:

            def interrupt():
                fault.wait()
                os.kill(os.getpid(), signal.SIGINT)

            threading.Thread(target=interrupt).start()
            with pytest.raises(KeyboardInterrupt), consume_topic(topic, cluster, group=topic):
                pass
    finally:
        signal.signal(signal.SIGINT, handler)
    assert cluster.committed(topic, topic) == {}


def test_a_read_does_not_pay_for_importing_pandas(cluster, topic):
    serialized(cluster, topic, AvroSerializer, {"type": "string"}, "text")
    registry = cluster.schema_registry.client_config
    config = cluster.client_config | {f"schema.registry.{key}": value for key, value in registry.items()}
    program = f"""
import sys, odradek
assert odradek.read_topic({topic!r}, config={config})["value"].to_pylist() == ["text"]
assert not {{"pandas", "pyspark"}} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", program], env=os.environ | python_environment(), check=True)


def test_plain_json_needs_no_other_extra():
    program = """
import sys
sys.modules.update(dict.fromkeys(["fastavro", "fastjsonschema", "google", "jsonschema", "pyspark", "referencing"]))
import odradek.cli.records.files.export, odradek.cli.records.files.parquet_input, pyarrow
from odradek import read_topic, write_topic
from odradek.frames.schemas.encoding.json_text import as_json
assert as_json(pyarrow.array([{"a": 1}])).to_pylist() == [b'{"a":1}']
"""
    subprocess.run([sys.executable, "-c", program], env=os.environ | python_environment(), check=True)


def test_the_import_loads_nothing_more_and_a_missing_extra_is_named():
    program = """
import sys
sys.modules["pyarrow"] = None
from odradek import *
assert not {"numpy", "odradek.topic_io"} & sys.modules.keys()
from odradek import read_topic
"""
    done = subprocess.run([sys.executable, "-c", program], env=os.environ | python_environment(), capture_output=True)
    assert b"needs the `frames` extra" in done.stderr
