"""Both forms of the loops of `produce` and `consume` agree with `json` and kafka-python."""

import base64
import io
import json
import random
import re

import pytest
from kafka.partitioner.default import murmur2
from kafka.record import MemoryRecords
from kafka.record.legacy_records import LegacyRecordBatchBuilder

from odradek.cli.records import lines
from odradek.cli.records.consuming import formats, printer, walk
from odradek.cli.records.produce_input import BadLine
from odradek.client.batches import Fetched
from odradek.client.outgoing import Batch, packed
from odradek.log.errors import InvalidRecordError
from odradek.log.records import core
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import iter_entries
from odradek.log.topic_partition import TopicPartition
from tests.support.loops import interpreted
from tests.support.record_bytes import damaged, read_independently, valid_records

PARTITION = TopicPartition("t", 3)
BASE = 1_000
PIECES = [b"a", b":", b" ", b'"', b"\\", b"\0", b"\x1b", b"\x7f", b"\xff", b"\xed\xb2\x80", b"null", b"x" * 70]
PIECES += [each.encode() for each in "é\x85\u2028\u202e\U0001f600"]


@pytest.fixture(params=["built", "source"])
def form(request, monkeypatch):
    chosen = (lambda module: module) if request.param == "built" else interpreted
    for module, name in ((formats, "Part"), (formats, "json_field"), (printer, "Renderer")):
        monkeypatch.setattr(module, name, getattr(chosen(lines), name))

    def reader_of(batch):
        reader = chosen(core).Reader(bytes(batch.payload))
        reader.begin(0, reader.end, batch.record_count)
        return reader

    monkeypatch.setattr(walk, "reader_of", reader_of)
    monkeypatch.setattr(walk, "Reader", chosen(core).Reader)
    return chosen(lines)


def text(chance):
    return b"".join(chance.choices(PIECES, k=chance.randrange(5)))


def sealed(data, count, base_timestamp=0, max_timestamp=0):
    batch = Batch(packed(data, 0), count, 0, base_timestamp, max_timestamp)
    batch.stamp(-1, -1, -1)
    return bytearray(batch.data)


def decoded(data):
    batch = MemoryRecords(bytes(data)).next_batch()
    assert batch.validate_crc()
    return list(batch)


def printed(format_, batches, first=0, end=2**40, maximum=None):
    out = io.BytesIO()
    it = printer.Printer(out, format_, maximum)
    return it.print(Fetched(PARTITION, first, end, batches)), out.getvalue(), it.failure


def as_json(data):
    try:
        return None if data is None else data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def test_a_range_of_records_as_json(form):
    chance = random.Random(1)
    for _ in range(300):
        fields = [chance.choice([None, text(chance), text(chance)]) for _ in range(30)]
        headers = [[], [], [("é\x1b", fields[0]), ("", fields[1])]]
        records = [(chance.randrange(2**62), *chance.sample(fields, 2), chance.choice(headers)) for _ in range(10)]
        batch = Batch.of(records)
        batch.stamp(-1, -1, -1)
        first, end, maximum = chance.randrange(5), chance.randrange(5, 11), chance.randrange(1, 12)
        expected = [
            {"topic": "t", "partition": 3, "offset": each.offset, "timestamp": each.timestamp}
            | {"key": as_json(each.key), "value": as_json(each.value)}
            | {"headers": [{"key": name, "value": as_json(value)} for name, value in each.headers]}
            for each in decoded(batch.data)[first:end][:maximum]
        ]
        json_format = formats.json_format(formats.Fields())
        done, output, _ = printed(json_format, [RecordBatch(batch.data)], first, end, maximum)
        assert ([json.loads(each) for each in output.splitlines()], done) == (expected, first + len(expected))
        assert not re.search("[\0-\t\v-\x1f\x7f-\x9f\u2028\u202e]", output.decode())


def test_valid_and_damaged_records(form):
    chance, failures = random.Random(2), 0
    format_ = formats.parse_format("%o %T %K %k{hex} %s\\n", formats.Fields(b"-"))
    for _ in range(600):
        records = valid_records(chance)
        data, count = damaged(chance, records) if chance.random() < 0.6 else (b"".join(records), len(records))
        if not 0 <= count < 2**31:
            continue
        batch = RecordBatch(sealed(data, count, 2**62))
        batch.base_offset = BASE
        _, output, failure = printed(format_, [batch], BASE + 1)
        try:
            found = read_independently(data, count)
        except InvalidRecordError:
            assert str(failure).startswith(f"t-3, offset {BASE}: ")
            failures += 1
            continue
        expected = [
            b"%d %d %b %b\n"
            % (
                BASE + offset,
                2**62 + timestamp,
                b"-1 -" if key is None else b"%d %b" % (len(key), key.hex().encode()),
                b"-" if value is None else value,
            )
            for timestamp, offset, key, value, _ in found
            if offset >= 1
        ]
        assert (output, failure) == (b"".join(expected), None)
    assert failures > 100


def test_the_records_before_a_damaged_one_are_printed_and_passed(form):
    batch = RecordBatch(sealed(bytes(Batch.of([(0, None, b"a", ()), (0, None, b"b", ())]).data[61:-1]), 2))
    assert printed(formats.parse_format("%s", formats.Fields()), [batch])[:2] == (1, b"a")


@pytest.mark.parametrize("codec", [0, 1])
def test_messages_of_an_old_format(form, codec):
    builder = LegacyRecordBatchBuilder(1, codec, 10_000)
    for offset in range(4):
        builder.append(offset, 70 + offset, None, b"v%d" % offset)
    data = builder.build()
    if codec:
        data[:8] = (3).to_bytes(8)
    format_ = formats.parse_format("%o %T %k %s;", formats.Fields())
    assert printed(format_, list(iter_entries(data)), 1, 4, 2) == (3, b"1 71 null v1;2 72 null v2;", None)


class Topic:
    """Takes a batcher's batches."""

    def __init__(self, form, limit):
        self.batches = []
        self.batcher = form.Batcher(3, 0, False, self.send, self.flush)
        self.batcher.limit, self.batcher.known_to_fit = limit, 150

    def send(self, partition):
        it = self.batcher.pending[partition]
        records = decoded(sealed(it.writer.view(), len(it.numbers), it.base_timestamp, it.max_timestamp))
        assert it.max_timestamp == max(each.timestamp for each in records)
        assert len(records) == 1 or it.writer.size <= self.batcher.limit
        self.batches.append((partition, dict(zip(it.numbers, records, strict=True))))
        self.batcher.remove(partition)

    def flush(self):
        for partition in list(self.batcher.pending):
            self.send(partition)


def test_lines_become_the_records_of_their_partitions_in_order(form):
    chance = random.Random(3)
    for _ in range(100):
        topic, given = Topic(form, chance.choice([20, 300, 10_000])), [text(chance) for _ in range(40)]
        given = [each + b":" + text(chance) if chance.random() < 0.9 else b" " for each in given]
        intake = form.Intake(form.TextFormat(b":", b"null").parse, None, (("h", b"1"),), True)
        with pytest.raises(BadLine, match="no key separator"):
            intake.add(topic.batcher, enumerate([*given, b"bad", b"a:b"], 1), 7, None)
        topic.flush()
        expected = {
            number: [None if each == b"null" else each for each in line.split(b":", 1)]
            for number, line in enumerate(given, 1)
            if line != b" "
        }
        found = {number: [each.key, each.value] for _, batch in topic.batches for number, each in batch.items()}
        assert (found, intake.number) == (expected, 40)
        for partition in range(3):
            records = [each for at, batch in topic.batches if at == partition for each in batch.items()]
            assert [number for number, _ in records] == sorted(number for number, _ in records)
            for _, each in records:
                assert (each.timestamp, each.headers) == (7, [("h", b"1")])
                assert each.key is None or (murmur2(each.key) & 0x7FFFFFFF) % 3 == partition


def test_a_record_of_an_untried_size_is_sent_alone_and_in_its_turn(form):
    topic = Topic(form, 10_000)
    for number, size in enumerate([1, 1, 500, 1]):
        topic.batcher.add(None, bytes(size), (), 0, number, -1)
    assert [list(batch) for _, batch in topic.batches] == [[0, 1], [2]]


@pytest.mark.parametrize("times", [[-1, 2**63 - 1], [2**63 - 1, -1], [-1, -1]])
def test_the_farthest_timestamps_share_a_batch(form, times):
    topic = Topic(form, 10_000)
    for number, timestamp in enumerate(times):
        topic.batcher.add(None, b"", (), timestamp, number, 1)
    topic.flush()
    assert [[each.timestamp for each in batch.values()] for _, batch in topic.batches] == [times]
