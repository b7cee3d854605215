"""Records read directly from partition directories: those that the log package iterates, cut and skipped by indexes."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from odradek.frames.records.decoder import CorruptBatchError
from odradek.log.producers.entry import ProducerStateEntry
from odradek.log.producers.snapshot import encode_snapshot, snapshot_name
from odradek.log.records.batch_reader import read_batches
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import Record, iter_records
from odradek.log.segments.txn_index import AbortedTxn, TransactionIndex
from odradek.log.topic_partition import TopicPartition
from odradek.spark_jobs.connector.reading.pushdown import Bounds
from odradek.spark_jobs.connector.reading.segment_files import (
    SegmentsError,
    one_each,
    partition_directories,
    plan_partition,
    read_piece,
    segments_of,
)
from tests.support.batches import build_batch

GOLDEN = Path(__file__).resolve().parents[4] / "golden" / "log"
COLUMNS = ("key", "value", "offset", "timestamp", "headers")


def read(directory: Path, bounds: Bounds | None = None, piece_bytes: int = 1 << 26) -> list[tuple[object, ...]]:
    pieces = plan_partition(directory, bounds or Bounds(), piece_bytes, read_committed=False)
    return [
        (row["offset"], row["key"], row["value"], [(h["key"], h["value"]) for h in row["headers"] or []])
        for piece in pieces
        for batch in read_piece(piece, COLUMNS, read_committed=False, verify=True)
        for row in batch.to_pylist()
    ]


def expected(directory: Path) -> list[tuple[object, ...]]:
    found: list[tuple[object, ...]] = []
    for segment in segments_of(directory):
        with open(segment.path, "rb") as file:
            for _, batch in read_batches(file.fileno()):
                if isinstance(batch, LegacyBatch):
                    found += [(r.offset, r.key, r.value, []) for r in batch.iter_records()]
                elif not batch.is_control:
                    found += [(r.offset, r.key, r.value, list(r.headers)) for r in iter_records(batch)]
    return found


GOLDEN_DIRECTORIES = sorted({path.parent for path in GOLDEN.glob("*/data/*/*.log")})


@pytest.mark.parametrize("directory", GOLDEN_DIRECTORIES, ids=lambda p: f"{p.parent.parent.name}/{p.name}")
def test_directories_that_kafka_wrote(directory: Path) -> None:
    start = 13 if directory.name == "trimmed-0" else 0  # by DeleteRecords; see log-start-offset-checkpoint
    assert read(directory) == [row for row in expected(directory) if row[0] >= start]


def write_segments(directory: Path, segments: int, batches: int) -> Path:
    """A partition directory with index files: an entry a batch, as Kafka's with ``index.interval.bytes=1``."""
    draw = random.Random(1)
    place = directory / "t-0"
    place.mkdir(parents=True)
    offset = 0
    for _ in range(segments):
        base = offset
        log, index = bytearray(), bytearray()
        for _ in range(batches):
            records = [Record(offset + i, 1000 * (offset + i + 1), None, draw.randbytes(500)) for i in range(10)]
            if offset > base:
                index += (offset + 9 - base).to_bytes(4, "big") + len(log).to_bytes(4, "big")
            log += build_batch(records, codec=Codec.NONE)
            offset += 10
        (place / f"{base:020d}.log").write_bytes(log)
        (place / f"{base:020d}.index").write_bytes(index)
        newest = (1000 * offset).to_bytes(8, "big") + (offset - 1 - base).to_bytes(4, "big")
        (place / f"{base:020d}.timeindex").write_bytes(newest)
    return place


@pytest.mark.parametrize("piece_bytes", [1, 20_000, 1 << 26])
def test_pieces_cover_every_record_once(tmp_path: Path, piece_bytes: int) -> None:
    place = write_segments(tmp_path, 3, 20)
    found = read(place, piece_bytes=piece_bytes)
    assert [row[0] for row in found] == list(range(600))
    assert found == expected(place)
    pieces = plan_partition(place, Bounds(), piece_bytes, read_committed=False)
    assert len(pieces) == {1: 60, 20_000: 15, 1 << 26: 3}[piece_bytes]


@pytest.mark.parametrize(("first", "last"), [(0, 0), (205, 395), (199, 200), (599, 10_000), (600, 700), (7, 8)])
def test_offsets_skip_by_the_index(tmp_path: Path, first: int, last: int) -> None:
    place = write_segments(tmp_path, 3, 20)
    bounds = Bounds(offset=[first, last])
    assert [row[0] for row in read(place, bounds)] == [o for o in range(first, last + 1) if o < 600]
    bytes_read = sum(p.end - p.start for p in plan_partition(place, bounds, 1 << 26, read_committed=False))
    wanted = max(0, min(last + 1, 600) - first)
    assert bytes_read <= (wanted + 40) * 530


def test_old_segments_are_skipped_by_time(tmp_path: Path) -> None:
    place = write_segments(tmp_path, 3, 20)
    bounds = Bounds(timestamp_ms=[200_001, 2**62])
    pieces = plan_partition(place, bounds, 1 << 26, read_committed=False)
    assert [p.segment.base_offset for p in pieces] == [200, 400]


def test_the_log_start_offset_is_kept(tmp_path: Path) -> None:
    place = write_segments(tmp_path, 2, 10)
    (tmp_path / "log-start-offset-checkpoint").write_text("0\n1\nt 0 33\n")
    assert [row[0] for row in read(place)] == list(range(33, 200))


@pytest.mark.parametrize("tail", [b"\0" * 5000, b"\0\0\0\0"])
def test_the_end_of_a_log_that_is_written_is_no_damage(tmp_path: Path, tail: bytes) -> None:
    place = write_segments(tmp_path, 2, 10)
    whole = expected(place)
    last = place / f"{100:020d}.log"
    last.write_bytes(last.read_bytes() + tail)
    assert read(place) == whole
    last.write_bytes(last.read_bytes()[: -len(tail) - 100])
    assert read(place) == whole[:-10]


def test_damage_names_file_and_position(tmp_path: Path) -> None:
    place = write_segments(tmp_path, 2, 10)
    first = place / f"{0:020d}.log"
    good = first.read_bytes()
    start = len(good) // 10 * 5
    for position, message in ((start + 100, "has a wrong checksum"), (start, "is out of order")):
        data = bytearray(good)
        data[position] ^= 1
        first.write_bytes(data)
        with pytest.raises(CorruptBatchError, match=rf"00000\.log at position {start}: the batch .*{message}"):
            read(place)


def test_a_broken_index_does_no_harm(tmp_path: Path) -> None:
    place = write_segments(tmp_path, 1, 30)
    whole = expected(place)
    index = place / f"{0:020d}.index"
    good = index.read_bytes()
    for broken in (b"", good[:-3], good + b"\0" * 800, b"\xff" * 80):
        index.write_bytes(broken)
        assert read(place, piece_bytes=1000) == whole


def test_directories_are_found_and_the_longer_replica_is_taken(tmp_path: Path) -> None:
    first, second = write_segments(tmp_path / "a", 1, 10), write_segments(tmp_path / "b", 2, 10)
    (tmp_path / "a" / "t-1.abc-delete").mkdir()
    found = partition_directories([str(tmp_path / "a"), str(tmp_path / "b")])
    assert found == {TopicPartition("t", 0): [first, second]}
    assert one_each(found) == {TopicPartition("t", 0): second}
    assert list(partition_directories([str(first)])) == [TopicPartition("t", 0)]
    (first / f"{999:020d}.log").mkdir()
    assert one_each(found) == {TopicPartition("t", 0): second}
    (tmp_path / "c" / "t-0" / "x.log").mkdir(parents=True)
    for missing in (tmp_path, tmp_path / "nothing", tmp_path / "c"):
        with pytest.raises(SegmentsError):
            partition_directories([str(missing)])


def test_aborted_transactions_are_left_out() -> None:
    directory = next(d for d in GOLDEN_DIRECTORIES if list(d.glob("*.txnindex")))
    everything = {row[0] for row in read(directory)}
    pieces = plan_partition(directory, Bounds(), 1 << 26, read_committed=True)
    committed = {
        row["offset"]
        for piece in pieces
        for batch in read_piece(piece, ("offset",), read_committed=True, verify=True)
        for row in batch.to_pylist()
    }
    assert committed < everything


@pytest.mark.parametrize("piece_bytes", [1, 300, 1 << 26])
@pytest.mark.parametrize("first", [0, 3, 6])
def test_commits_after_an_abort_are_read_wherever_a_piece_begins(tmp_path: Path, piece_bytes: int, first: int) -> None:
    """One producer's transactions of two batches and a marker; the first and the third are aborted."""
    place = tmp_path / "t-0"
    place.mkdir()
    log, index = bytearray(), bytearray()
    aborted = TransactionIndex(place / f"{0:020}.txnindex", 0)
    for offset in range(12):
        is_marker, commits = offset % 3 == 2, offset // 3 % 2
        key = bytes([0, 0, 0, commits]) if is_marker else None
        if offset:
            index += offset.to_bytes(4, "big") + len(log).to_bytes(4, "big")
        record = Record(offset, 1000, key, bytes(6))
        log += build_batch([record], producer_id=7, producer_epoch=0, transactional=True, control=is_marker)
        if is_marker and not commits:
            aborted.append(AbortedTxn(7, offset - 2, offset, offset + 1))
    (place / f"{0:020}.log").write_bytes(log)
    (place / f"{0:020}.index").write_bytes(index)
    found = [
        offset
        for piece in plan_partition(place, Bounds(offset=(first, 99)), piece_bytes, read_committed=True)
        for batch in read_piece(piece, ("offset",), read_committed=True, verify=True)
        for offset in batch["offset"].to_pylist()
    ]
    assert found == [offset for offset in (3, 4, 9, 10) if offset >= first]


def transactions(place: Path, *segments: str) -> None:
    """Segments without indexes. A digit is a record of that producer, `+` commits and `-` aborts its predecessor's
    transaction, and `.` is a plain record."""
    place.mkdir()
    offset = producer = 0
    for segment in segments:
        with open(place / f"{offset:020}.log", "wb") as file:
            for sign in segment:
                producer = int(sign) if sign.isdigit() else producer
                record = Record(offset, 1000, bytes([0, 0, 0, sign == "+"]), bytes(6))
                marks = {"producer_id": producer, "producer_epoch": 0, "transactional": True, "control": sign in "+-"}
                file.write(build_batch([record], **({} if sign == "." else marks)))
                offset += 1


def committed_offsets(place: Path) -> list[int]:
    pieces = plan_partition(place, Bounds(), 1 << 26, read_committed=True)
    batches = (batch for each in pieces for batch in read_piece(each, ("offset",), read_committed=True, verify=True))
    return [offset for batch in batches for offset in batch["offset"].to_pylist()]


@pytest.mark.parametrize(
    ("segments", "offsets", "stop"),
    [
        ([".1+.1."], [0, 1, 3], 4),
        ([".1", "2+.", "."], [0], 1),
        (["1", "1+2", "2-."], [0, 1, 6], None),
        (["12", "1+."], [0], 1),
    ],
)
def test_a_read_stops_at_the_first_open_transaction_and_says_so(tmp_path, caplog, segments, offsets, stop):
    transactions(tmp_path / "t-0", *segments)
    assert committed_offsets(tmp_path / "t-0") == offsets
    assert [f"open transaction in t-0 at offset {stop};" in each for each in caplog.messages] == [True] * bool(stop)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_snapshot_gives_the_transactions_that_earlier_segments_left_open(tmp_path, is_damaged):
    transactions(tmp_path / "t-0", ".1", "2+.")
    snapshot = encode_snapshot([ProducerStateEntry(1, 0, 0, 1000, 1)])
    (tmp_path / "t-0" / snapshot_name(2)).write_bytes(snapshot[:-1] if is_damaged else snapshot)
    assert committed_offsets(tmp_path / "t-0") == [0]


def test_file_uris(tmp_path: Path) -> None:
    place = write_segments(tmp_path / "a b", 1, 1)
    for uri in (place.as_uri(), f"file:{place}", f"file://localhost{place.parent}"):
        assert partition_directories([uri]) == {TopicPartition("t", 0): [place]}


@pytest.mark.parametrize("uri", ["s3a://bucket/data", "hdfs:///data", "file://elsewhere/data"])
def test_other_uris_are_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uri: str) -> None:
    monkeypatch.chdir(tmp_path)
    write_segments(Path(uri), 1, 1)
    with pytest.raises(SegmentsError, match=f"{uri} is not a local path.*mount the directories"):
        partition_directories([uri])
