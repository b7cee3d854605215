"""``odradek produce`` reads CSV and Parquet, and ``consume`` writes them."""

import base64
import contextlib
import csv
import json
from datetime import datetime
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from confluent_kafka import Consumer

from odradek.cli.records.files import export
from odradek.client.java_hash import partition_of_key
from tests.contract.test_produce_command import produce, produce_json, stored
from tests.support import commands, wire
from tests.support.polling import eventually


def pairs(cluster, topic):
    return [(each.key, each.value) for each in stored(cluster, topic)[0]]


def to_file(cluster, topic, path, *options):
    return commands.run("consume", topic, "-b", cluster.bootstrap, "--to-file", str(path), *options)


def filled(cluster, *values):
    topic = cluster.create_topic()
    assert produce_json(cluster, topic, [{"value": each} for each in values]).code == 0
    return topic


def test_a_csv_file_is_checked_to_its_end(cluster, tmp_path):
    topic, path = cluster.create_topic(), tmp_path / "a.csv"
    path.write_text("id,price\n" + "007,19.90\n" * 5000 + "8\n")
    done = produce(cluster, topic, "-f", str(path), "--key-field", "id")
    assert (done.code, f"line 5002 of {path}" in done.err, pairs(cluster, topic)) == (1, True, []), done
    assert "no column 'ID' for --key-field" in produce(cluster, topic, "-f", str(path), "--key-field", "ID").err
    assert produce(cluster, topic, "--input", "csv", "--key-field", "id", stdin=b"id,price\n007,19.90").code == 0
    assert pairs(cluster, topic) == [(b"007", b'{"id":"007","price":19.90}')]


def test_a_csv_file_alone_is_still_lines(cluster, tmp_path):
    topic, path = cluster.create_topic(), tmp_path / "a.csv"
    path.write_text("id\n1\n")
    assert "add --input csv" in produce(cluster, topic, "-f", str(path)).err
    assert pairs(cluster, topic) == [(None, b"id"), (None, b"1")]


def test_the_key_from_a_field_of_json(cluster):
    topic = cluster.create_topic()
    done = produce(cluster, topic, "--key-field", "a.b", stdin=b'{"a": {"b": "1.50"}}\n{"a.b": "x"}\n{"c": 1}\n')
    assert (done.code, "line 3 has no field 'a.b' for --key-field; it has 'c'" in done.err) == (1, True), done
    assert produce(cluster, topic, "--input", "json", "--key-field", "a", stdin=b'{"value": {"a": 7}}').code == 0
    assert [key for key, _ in pairs(cluster, topic)] == [b"1.50", b"x", b"7"]


@pytest.mark.parametrize(("kind", "rows"), [("csv", b"id,n\n1.0,a\n,b\n"), ("json-values", b'{"id": 1.0}')])
def test_a_float_is_no_key(cluster, kind, rows):
    topic = cluster.create_topic()
    done = produce(cluster, topic, "--input", kind, "--key-field", "id", stdin=rows)
    assert (done.code, "7 would become the key 7.0" in done.err, pairs(cluster, topic)) == (1, True, []), done


def test_a_key_from_a_field_leaves_the_partition_of_its_line(cluster):
    topic = cluster.create_topic(partitions=3)
    lines = [{"key": str(n), "value": {"a": "k"}, "partition": n, "partition_count": 3} for n in range(3)]
    assert produce_json(cluster, topic, lines, "--key-field", "a").code == 0
    assert len(stored(cluster, topic, 3)[partition_of_key(b"k", 3)]) == 3


@pytest.mark.parametrize("name", ["a.csv", "a.parquet"])
@pytest.mark.parametrize("column", ["_kafka_key", "id"])
def test_a_tombstone_keeps_its_key_with_a_key_field(cluster, tmp_path, name, column):
    source, target, path = cluster.create_topic(), cluster.create_topic(), tmp_path / name
    assert produce_json(cluster, source, [{"key": "k", "value": '{"id":"k"}'}, {"key": "k", "value": None}]).code == 0
    assert to_file(cluster, source, path).code == 0
    assert produce(cluster, target, "-f", str(path), "--key-field", column).code == 0
    assert pairs(cluster, target) == [(b"k", b'{"id":"k"}'), (b"k", None)]


def test_an_index_that_a_parquet_file_lacks_is_not_dropped(cluster, tmp_path):
    topic, path, frame = cluster.create_topic(), tmp_path / "a.parquet", pd.DataFrame({"n": [5]}).rename_axis("id")
    frame.to_parquet(path)
    assert "no column for pandas' index 'id'" in produce(cluster, topic, "-f", str(path)).err
    frame.to_parquet(path, index=True)
    assert produce(cluster, topic, "-f", str(path)).code == 0
    assert pairs(cluster, topic) == [(None, b'{"n":5,"id":0}')]


def test_a_parquet_file_is_checked_to_its_end(cluster, tmp_path):
    topic, path = cluster.create_topic(), tmp_path / "a.parquet"
    pq.write_table(pa.table({"n": [0.5] * 20_000 + [float("nan")]}), path)
    assert f"row 20001 of {path} cannot be sent" in produce(cluster, topic, "-f", str(path)).err
    path.write_bytes(path.read_bytes()[:-9])
    assert "cannot be read as Parquet" in produce(cluster, topic, "-f", str(path)).err
    assert pairs(cluster, topic) == []


@pytest.mark.parametrize("options", [[], ["--values", "bytes"]])
def test_parquet_restores_the_records(cluster, tmp_path, options):
    source, target, path = cluster.create_topic(), cluster.create_topic(), tmp_path / "a.parquet"
    first = {"key": {"base64": "/w=="}, "value": '{"n":9007199254740993}', "headers": [{"key": "h", "value": "1"}]}
    assert produce_json(cluster, source, [first, {"key": "k", "value": None}]).code == 0
    assert to_file(cluster, source, path, *options).out == f"Wrote 2 records to {path}.\n"
    assert produce(cluster, target, "-f", str(path)).code == 0
    assert (stored(cluster, target), list(tmp_path.iterdir())) == (stored(cluster, source), [path])


def test_an_interval_in_a_parquet_file_is_refused(cluster, tmp_path):
    topic, path = cluster.create_topic(), tmp_path / "a.parquet"
    duckdb.sql("SELECT {'span': INTERVAL 1 DAY} AS trip").write_parquet(str(path))
    done = produce(cluster, topic, "-f", str(path))
    assert (done.code, "intervals in column 'trip.span'" in done.err, pairs(cluster, topic)) == (1, True, []), done


@pytest.mark.parametrize(("form", "is_restored"), [("bytes", True), ("text", False), ("json", False)])
def test_an_export_that_was_saved_again_is_restored_or_refused(cluster, tmp_path, form, is_restored):
    source, target, path = filled(cluster, '{"value":"x"}'), cluster.create_topic(), tmp_path / "a.parquet"
    assert (to_file(cluster, source, path, "--values", form).code, produce(cluster, target, "-f", str(path)).code) == (
        0,
        0,
    )
    pl.read_parquet(path).write_parquet(tmp_path / "b.parquet")
    done = produce(cluster, target, "-f", str(tmp_path / "b.parquet"))
    assert (done.code, "write_topic" in done.err) == ((0, False) if is_restored else (1, True)), done
    assert pairs(cluster, target) == pairs(cluster, source) * (1 + is_restored)


def test_the_subjects_of_the_topic_apply_to_rows_and_key_fields(cluster, tmp_path, monkeypatch):
    topic, folder, by_id = cluster.create_topic(), tmp_path / "schemas", ("--key-field", "id")
    folder.mkdir()
    (folder / "1.avsc").write_text(
        json.dumps({"type": "record", "name": "R", "fields": [{"name": "id", "type": "long"}]})
    )
    (folder / "2.avsc").write_text('"long"')
    (folder / "subjects.json").write_text(json.dumps({f"{topic}-value": [1], f"{topic}-key": [2]}))
    monkeypatch.setenv("ODRADEK_SCHEMA_REGISTRY", str(folder))
    for options in ([], ["--value-schema", "topic"]):
        assert produce(cluster, topic, "--input", "csv", *by_id, *options, stdin=b"id\n1\n").code == 0
    assert produce(cluster, topic, *by_id, stdin=b'{"id": 1}').code == 0
    for exported, sent in (([], []), ([], by_id), (["--values", "bytes"], [])):
        assert to_file(cluster, topic, tmp_path / "a.parquet", "--max", "1", *exported).code == 0
        assert produce(cluster, topic, "-f", str(tmp_path / "a.parquet"), *sent).code == 0
    assert produce(cluster, topic, stdin=b"a line").code == 0
    assert pairs(cluster, topic) == [(b"\0\0\0\0\2\2", b"\0\0\0\0\1\2")] * 6 + [(None, b"a line")]


def test_skipped_values_come_with_a_cure(cluster, tmp_path):
    topic = filled(cluster, {"a": "n/a"}, {"a": 1})
    assert "types=" in to_file(cluster, topic, tmp_path / "a.parquet", "--on-decode-error", "skip").err


def test_a_schema_gives_the_types_in_both_directions(cluster, tmp_path):
    topic, folder = cluster.create_topic(), tmp_path / "schemas"
    price = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
    types = {"zip": "string", "price": price, "at": {"type": "long", "logicalType": "local-timestamp-millis"}}
    folder.mkdir()
    fields = [{"name": name, "type": kind} for name, kind in types.items()]
    (folder / "1.avsc").write_text(json.dumps({"type": "record", "name": "R", "fields": fields}))
    (folder / "subjects.json").write_text(json.dumps({f"{topic}-value": [1]}))
    registry, path = ("--schema-registry", str(folder)), tmp_path / "a.parquet"
    rows = b"zip,price,at\n10115,19.90,2026-01-02T03:04:05\n10117,100.00,2026-01-02T03:04:06\n"
    done = produce(cluster, topic, "--input", "csv", "--value-schema", "topic", *registry, stdin=rows)
    assert (done.code, to_file(cluster, topic, path, *registry).code) == (0, 0), done
    largest = duckdb.read_parquet(str(path)).aggregate('max(zip), max(price), max("at")').fetchall()
    assert largest == [("10117", Decimal("100.00"), datetime(2026, 1, 2, 3, 4, 6))]
    assert produce(cluster, topic, "-f", str(path), "--value-schema", "topic", *registry).code == 0
    assert pairs(cluster, topic)[2:] == pairs(cluster, topic)[:2]


def test_the_decimals_of_a_schema_follow_the_decimal_mark(cluster, tmp_path):
    def sent(*cells):
        options = ("--input", "csv", "--decimal-mark", "comma", "--value-schema", "topic", *registry)
        return produce(cluster, topic, *options, stdin="".join(f"{each};\n" for each in ("price", *cells)).encode())

    topic, path, registry = cluster.create_topic(), tmp_path / "a.parquet", ("--schema-registry", str(tmp_path))
    price = {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}}
    (tmp_path / "1.avsc").write_text(json.dumps({"type": "record", "name": "R", "fields": [price]}))
    (tmp_path / "subjects.json").write_text(json.dumps({f"{topic}-value": [1]}))
    assert "separators of thousands" in sent("1.000").err
    assert (sent("19,90", "12345678901234,56").code, to_file(cluster, topic, path, *registry).code) == (0, 0)
    assert pq.read_table(path)["price"].to_pylist() == [Decimal("19.90"), Decimal("12345678901234.56")]


def test_a_file_keeps_a_removed_field_and_nanoseconds(cluster, tmp_path):
    topic, path, registry = cluster.create_topic(), tmp_path / "a.csv", ("--schema-registry", str(tmp_path))
    head = 'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp at = 1;'
    (tmp_path / "1.proto").write_text(head + " string note = 2; }")
    (tmp_path / "2.proto").write_text(head + " }")
    (tmp_path / "subjects.json").write_text(json.dumps({f"{topic}-value": [1, 2]}))
    old = base64.b64encode(b"\0\0\0\0\1\0\x0a\3\x10\xe9\7\x12\1x").decode()  # 1,001 ns and "x"
    assert produce_json(cluster, topic, [{"value": {"base64": old}}]).code == 0
    assert to_file(cluster, topic, path, *registry).code == 0
    (row,) = csv.DictReader(path.read_text("utf-8-sig").splitlines())
    assert (row["at"], row["note"]) == ("1970-01-01T00:00:00.000001001Z", "x")


def test_a_late_field_gets_its_column_and_the_selection_applies(cluster, tmp_path):
    topic, path = (
        filled(cluster, *[{"n": 1, "pad": "x" * 2000}] * 1000, {"n": 2.5, "late": True}),
        tmp_path / "a.parquet",
    )
    assert to_file(cluster, topic, path).code == 0
    assert pq.read_table(path, columns=["n", "late"])[-2:].to_pydict() == {"n": [1, 2.5], "late": [None, True]}
    for options, offsets in ((["--filter", "n > 1"], [1000]), (["--max", "2"], [0, 1]), (["--filter", "n > 9"], [])):
        assert to_file(cluster, topic, path, *options).code == 0
        assert pq.read_table(path)["_kafka_offset"].to_pylist() == offsets


def test_a_group_commits_only_a_whole_file_and_overwrites_none(cluster, tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    topic, group, path = filled(cluster, {"n": 1}, "no JSON"), ("-g", wire.fresh_name()), tmp_path / "a.parquet"
    done = to_file(cluster, topic, path, *group)
    assert (done.code, "offset 1: the value is not JSON" in done.err) == (1, True), done
    with monkeypatch.context() as patch:
        patch.setattr(export, "full_sync", interrupt)
        assert to_file(cluster, topic, path, *group, "--values", "text").code == 130
    assert list(tmp_path.iterdir()) == []
    assert "offset 1 is skipped" in to_file(cluster, topic, path, *group, "--on-decode-error", "skip").err
    assert "exists" in to_file(cluster, topic, path, *group).err
    assert pq.read_table(path)["n"].to_pylist() == [1]
    assert to_file(cluster, topic, tmp_path / "b.csv", *group).out.startswith("Wrote 0 records")


def test_a_rebalance_writes_and_commits_nothing(cluster, tmp_path, monkeypatch):
    def member(*arguments):
        members.append(classic(*arguments))
        return members[0]

    def add_and_rebalance(spool, fetched):
        add(spool, fetched)
        if spool.count == 2:
            other.subscribe([topic])
            eventually(lambda: members[0].must_rejoin)

    topic, group, path = cluster.create_topic(partitions=2), wire.fresh_name(), tmp_path / "a.parquet"
    assert produce_json(cluster, topic, [{"value": {"n": n}, "partition": n} for n in range(2)]).code == 0
    members, classic, add = [], export.MEMBERS["classic"], export.Spool.add
    other = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "enable.auto.commit": False})
    with monkeypatch.context() as patch, contextlib.closing(other):
        patch.setitem(export.MEMBERS, "classic", member)
        patch.setattr(export.Spool, "add", add_and_rebalance)
        done = to_file(cluster, topic, path, "-g", group)
    assert (done.code, "after a rebalance" in done.err, list(tmp_path.iterdir())) == (1, True, []), done
    assert to_file(cluster, topic, path, "-g", group).out.startswith("Wrote 2 records")


def test_text_stays_text_in_a_spreadsheet(cluster, tmp_path):
    def written():
        with path.open(encoding="utf-8-sig", newline="") as file:
            return [row[7:] for row in csv.reader(file)]

    topic, path = filled(cluster, {"=a": "=1+1", "n": -5, "l": ["x"]}, {"=a": " @é\n"}), tmp_path / "a.csv"
    assert "3 cells got an apostrophe" in to_file(cluster, topic, path).err
    assert written() == [["'=a", "n", "l"], ["'=1+1", "-5", '["x"]'], ["' @é\n", "", ""]]
    target = cluster.create_topic()
    assert produce(cluster, target, "-f", str(path), "--input", "csv").code == 0
    assert json.loads(pairs(cluster, target)[0][1]) == {"'=a": "'=1+1", "n": -5, "l": '["x"]'}
    assert to_file(cluster, topic, path, "--keep-formulas").err == ""
    assert written()[1][0] == "=1+1"
