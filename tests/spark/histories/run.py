"""Plays a history against a cluster and the job, and compares the table and the dead letters with the model."""

import random
import shutil

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from pyarrow import parquet
from pyiceberg.table import StaticTable

from tests.spark.histories.generate import PARTITIONS
from tests.spark.histories.model import Model
from tests.spark.histories.serialize import serialized
from tests.spark.histories.slips import run_with
from tests.spark.tables import committed_records, read_table, table_command
from tests.spark.topics import make_topic


def play(history, cluster, url, job, directory):
    """Returns the numbers of rows and dead letters. `url` is a registry's; `job()` returns a driver that is alive."""
    topic, dead, path = make_topic(cluster, PARTITIONS), make_topic(cluster, 1), directory / "table"
    checkpoint, copies = path / "_odradek_table", []
    model, sent, chance = Model(history), {}, random.Random(history.seed)
    with SchemaRegistryClient({"url": url}) as client:
        command = table_command(cluster, history.table, path, topic, "--registry", url, "--dead-letter-topic", dead)
        command += ["--sibling-columns"] + ["--upsert"] * history.upsert + ["--no-compact"] * (chance.random() < 0.8)
        for number, each in enumerate(history.rounds):
            records = [(m.key, *serialized(client, topic, history, m)) for m in each.messages]
            places = _produce(cluster, topic, records, [m.partition for m in each.messages])
            wrong = _wrong_commands(command, url) if model.columns else []
            sent |= dict(zip(places, records, strict=True))
            model.read([(*place, m) for place, m in zip(places, each.messages, strict=True)])
            if checkpoint.exists():
                copies.append(shutil.copytree(checkpoint, directory / f"checkpoint-{number}"))
            if each.checkpoint != "keep":
                shutil.rmtree(checkpoint, ignore_errors=True)
            if each.checkpoint == "restore" and copies:
                shutil.copytree(copies[0], checkpoint)
                if len(copies) == 1:
                    _forget_last_batch(checkpoint / history.table)
            was_alive = not history.rounds[number - 1].is_kill
            if each.crash is None:
                is_migration = each.slip == "other keys" and history.upsert and "string" not in command
                command += ["--key-format", "string"] * is_migration
                slip = each.slip if was_alive or each.slip == "overlap" else None  # the others need a session
                run_with(slip, job(), history.table, path, command + ["--migrate"] * is_migration, wrong, chance)
            else:
                (job().kill if each.is_kill else job().crash)(each.crash, *command)
    _compare_table(history.table, path, model, sent, topic)
    _compare_letters(committed_records(cluster, dead), model, sent, topic)
    return len(model.rows), len(model.rejected)


def _wrong_commands(command, url):
    wrong = [[each for each in command if each not in ("--registry", url)], [*command, "--message", "Other"]]
    if "--upsert" in command:
        return [*wrong, [*command, "--key-format", "bytes"], [*command, "--id-columns", "id"]]
    return [*wrong, [*command, "--upsert"]]


def _forget_last_batch(checkpoint):
    """Leave the checkpoint as it was before its last batch was committed."""
    for each in sorted((checkpoint / "commits").glob("[0-9]*"), key=lambda each: int(each.name))[-1:]:
        each.unlink()
        each.with_name(f".{each.name}.crc").unlink(missing_ok=True)


def _produce(cluster, topic, records, partitions):
    """The partition and offset of each record."""
    producer, places = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}), {}
    for number, ((key, value, headers), partition) in enumerate(zip(records, partitions, strict=True)):

        def delivered(error, message, number=number):
            places[number] = error or (message.partition(), message.offset())

        producer.produce(topic, value, key, partition, delivered, headers=headers)
    assert producer.flush(60) == 0
    assert all(isinstance(each, tuple) for each in places.values()), places
    return [places[number] for number in range(len(records))]


def _without(value, absent):
    """The value without the fields whose values are among `absent`."""
    if isinstance(value, dict):
        return {name: _without(each, absent) for name, each in value.items() if each not in absent}
    return [_without(each, absent) for each in value] if isinstance(value, list) else value


def _compare_table(kind, path, model, sent, topic):
    table = read_table(kind, path)
    own = {name for name in table.column_names if not name.startswith("_kafka_")}
    assert {name.partition("__")[0] for name in own} == model.columns.keys(), (own, list(model.columns))
    if kind == "delta":
        _compare_rows(table.to_pylist(), model, sent, topic, [None])
        return
    # pyiceberg 0.12 reads a null array of structs as empty, so only the snapshot's files can show the difference.
    _compare_rows(table.to_pylist(), model, sent, topic, [None, []])
    files = [task.file.file_path for task in StaticTable.from_metadata(str(path)).scan().plan_files()]
    rows = [row for each in files for row in parquet.read_table(each.removeprefix("file:")).to_pylist()]
    rows.sort(key=lambda row: (row["_kafka_partition"], row["_kafka_offset"]))
    _compare_rows(rows, model, sent, topic, [None])


def _compare_rows(rows, model, sent, topic, absent):
    places = [(row["_kafka_partition"], row["_kafka_offset"]) for row in rows]
    assert places == sorted(model.rows), f"rows at {places}, expected at {sorted(model.rows)}"
    for place, row in zip(places, rows, strict=True):
        key, value, headers = sent[place]
        found = [row[f"_kafka_{name}"] for name in ("topic", "key", "tombstone")]
        found += [[(each["key"], each["value"]) for each in row["_kafka_headers"]]]
        found += [_without({name: each for name, each in row.items() if not name.startswith("_kafka_")}, absent)]
        expected = [topic, key, value is None, headers, _without(model.rows[place], absent)]
        assert found == expected, f"the row at {place} is\n{found}, expected\n{expected}"


def _compare_letters(letters, model, sent, topic):
    places = []
    for each in letters:
        added = dict(each.headers()[-4:])
        places.append(place := (int(added["partition"]), int(added["offset"])))
        assert (each.key(), each.value(), each.headers()[:-5]) == sent[place], f"the letter of {place} was changed"
        assert (added["topic"], bool(added["error"])) == (topic.encode(), True), added
    assert sorted(places) == sorted(model.rejected), f"letters of {sorted(places)}, expected {sorted(model.rejected)}"
