"""The scan of a batch in both forms, and the traits to which a topic's rules apply."""

import gc
import random
import runpy
import sys
from collections import Counter
from itertools import product

import pytest

from odradek.log.config import LogConfig
from odradek.log.errors import DecompressionError, InvalidRecordError, LogError
from odradek.log.records import core, traits
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.budget import Budget, TooCostlyError
from odradek.log.records.compression.codecs import Codec, decompress
from odradek.log.records.compression.readers import LZ4_HEADER, LZ4_STORED, XERIAL_HEADER, XERIAL_MAGIC, xxh32
from odradek.log.records.record import BatchBuilder
from odradek.log.records.scan import produced
from odradek.log.records.scan.produced import scan
from odradek.log.records.validation.batch_checks import HEADER_FAULTS, apply_rules, concerns_of
from odradek.platform.compiled import FINDER
from tests import sized
from tests.support.loops import interpreted
from tests.support.record_bytes import drawn_batch, read_independently, reusing, scanned, verdict
from tests.support.wire import batch

SOURCE = interpreted(produced)
NOW = 1_700_000_000_000
FOUND_BY_A_SCAN = [1 << bit for bit in (3, 4, 5, *range(8, 25))]
CONFIGS = [
    LogConfig(),
    LogConfig(cleanup_policy=("compact",)),
    LogConfig(compression_type="lz4"),
    LogConfig(compression_type="uncompressed", max_message_bytes=500),
    LogConfig(message_timestamp_type="LogAppendTime"),
    LogConfig(message_timestamp_before_max_ms=1000),
]


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_both_scans_give_the_same_results(seed):
    rng, seen = random.Random(seed), Counter()
    scans = scan, reusing(core, produced), reusing(interpreted(core), SOURCE)
    for _ in range(700):
        data = drawn_batch(rng, NOW)
        arguments = rng.choice((300, 1 << 20, 1 << 20)), rng.choice((0, 0, HEADER_FAULTS, traits.EVERYTHING))
        expected = scanned(SOURCE.scan, data, *arguments)
        for each, buffer in product(scans, (data, bytearray(data), memoryview(data))):
            assert scanned(each, buffer, *arguments) == expected, (data.hex(), arguments)
        seen.update(["error"] if isinstance(expected, type) else [bit for bit in FOUND_BY_A_SCAN if expected[0] & bit])
    assert set(seen) == {"error", *FOUND_BY_A_SCAN}


@pytest.mark.parametrize("seed", sized.seeds(2))
def test_a_scan_finds_what_an_independent_reader_finds(seed):
    rng, compared = random.Random(seed), Counter()
    for _ in range(1000):
        data = drawn_batch(rng, NOW)
        if scanned(scan, data, 1 << 20, traits.EVERYTHING)[0] & (traits.FIRST_CODEC | traits.MISFRAMED) != 1 << 8:
            continue
        header, found = RecordBatch(data), scanned(scan, data, 1 << 20, 0)
        records = verdict(read_independently, data[HEADER_SIZE:], header.record_count)
        compared[records is None] += 1
        if records is None:
            assert found is InvalidRecordError
            continue
        bits, delta, largest, *producer, _, smallest, _ = found
        times = [header.base_timestamp + each[0] for each in records] or [header.base_timestamp]
        times = [header.max_timestamp] if header.timestamp_type else times
        assert (largest, smallest, delta) == (max(times), min(times), header.last_offset_delta)
        assert producer == [header.producer_id, header.producer_epoch, header.base_sequence]
        expected = {
            traits.NULL_KEY: any(each[2] is None for each in records),
            traits.UNORDERED: [each[1] for each in records] != list(range(len(records))),
            traits.ODD_TIMESTAMP: not all(0 <= each < 2**63 for each in times),
            traits.WRONG_MAX_TIMESTAMP: max(times) != header.max_timestamp,
            traits.WRONG_CHECKSUM: not header.is_valid(),
        }
        assert {bit: bool(bits & bit) for bit in expected} == expected
    assert min(compared[True], compared[False]) > 10


@pytest.mark.parametrize(("records", "headers"), [(1001, 0), (1, 1000), (100, 10)])
def test_the_interpreted_scan_charges_the_budget_for_records_and_headers(records, headers, monkeypatch):
    monkeypatch.setattr(FINDER, "obstacle", "there is no compiler")
    monkeypatch.setattr(SOURCE, "_STEP_COST", runpy.run_path(SOURCE.__file__)["_STEP_COST"])
    scan, builder = SOURCE.scan, BatchBuilder()
    for _ in range(records):
        builder.append(NOW, None, None, [("", None)] * headers)
    data = builder.build()
    assert scan(data, 1 << 20, 0, Budget(NOW, bytes_left=1_100_000)).last_offset_delta == records - 1
    with pytest.raises(TooCostlyError):
        scan(data, 1 << 20, 0, Budget(NOW, bytes_left=1_000_000))


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.LZ4])
def test_a_scan_keeps_nothing_of_a_batch_on_either_side_of_the_size_that_it_copies(codec):
    for size in range(4020, 4100):
        data = bytearray(batch([bytes(size)], codec=codec))
        assert scanned(scan, data, 1 << 20, 0) == scanned(SOURCE.scan, bytes(data), 1 << 20, 0)
        del data[-1]  # a view that was still open would refuse this
        data[8:12] = (len(data) - 12).to_bytes(4)
        assert scanned(scan, data, 1 << 20, 0) in (InvalidRecordError, DecompressionError)


def test_the_records_of_a_batch_with_a_trait_to_stop_at_are_not_expanded():
    rng = random.Random(0)
    for _ in range(100):
        assert scan(drawn_batch(rng, NOW), 1 << 20, traits.EVERYTHING, None).traits


@pytest.mark.parametrize("config", CONFIGS, ids=range(len(CONFIGS)))
def test_no_rule_changes_or_refuses_a_batch_that_does_not_concern_its_topic(config):
    rng, concerns, unconcerned = random.Random(1), concerns_of(config), 0
    for _ in range(sized.count(700)):
        try:
            found = scan(drawn_batch(rng, NOW), config.max_message_bytes, HEADER_FAULTS, Budget(NOW))
        except LogError:
            continue
        if not found.traits & concerns:
            unconcerned += 1
            assert apply_rules(found, AppendOrigin.CLIENT, config, Budget(NOW)) is found
    assert (unconcerned > 0) == (config in CONFIGS[:4])


@pytest.mark.parametrize(
    "header", [XERIAL_MAGIC + bytes(8), XERIAL_MAGIC + b"\xff" * 8, b"\x82SNAFU!\0" + XERIAL_HEADER[8:]]
)
@pytest.mark.parametrize("size", [10, 5000])
def test_a_snappy_header_that_java_cannot_read_is_refused_and_stays_readable_if_stored(header, size):
    intact = bytes(batch([bytes(size)], codec=Codec.SNAPPY))
    start, blocks = intact[:HEADER_SIZE], intact[HEADER_SIZE + len(XERIAL_HEADER) :]
    for headers in (XERIAL_HEADER * 2, XERIAL_HEADER + header, *[header] * header.startswith(XERIAL_MAGIC)):
        data = bytearray(start + headers + blocks)
        data[8:12] = (len(data) - 12).to_bytes(4)
        assert (scanned(scan, data, 1 << 20, 0) is DecompressionError) == (header in headers)
        assert decompress(Codec.SNAPPY, headers + blocks) == decompress(Codec.SNAPPY, intact[HEADER_SIZE:])


@pytest.mark.parametrize(
    ("flags", "blocks", "tail", "is_refused"),
    [
        (0x60, "er", 4, True),
        (0x60, "her", 4, True),
        (0x64, "r", 4, True),
        (0x64, "r", 7, True),
        (0x60, "re", 4, False),
        (0x60, "hree", 4, False),
        (0x64, "r", 8, False),
    ],
)
def test_an_lz4_frame_that_java_cannot_read_is_refused_and_stays_readable_if_stored(flags, blocks, tail, is_refused):
    """Its stored blocks are empty, the head of the records, or their rest. 0x04 declares a checksum behind the end."""
    intact = bytes(batch([bytes(50)], codec=Codec.LZ4))
    plain, cut = decompress(Codec.LZ4, intact[HEADER_SIZE:]), 9 * ("h" in blocks)
    frame = LZ4_HEADER[:4] + bytes([flags, 0x40, xxh32(bytes([flags, 0x40])) >> 8 & 0xFF])
    for content in map({"e": b"", "h": plain[:cut], "r": plain[cut:]}.get, blocks):
        frame += (len(content) | LZ4_STORED).to_bytes(4, "little") + content
    data = bytearray(intact[:HEADER_SIZE] + frame + bytes(tail))
    data[8:12] = (len(data) - 12).to_bytes(4)
    assert (scanned(scan, data, 1 << 20, 0) is DecompressionError) == is_refused
    assert decompress(Codec.LZ4, data[HEADER_SIZE:]) == plain


def test_a_scan_keeps_nothing():
    rng = random.Random(2)
    batches = [bytes(drawn_batch(rng, NOW)) for _ in range(200)]
    assert growth(lambda: [scanned(scan, each, 1 << 20, 0) for each in batches], batches) < len(batches)


def growth(work, inputs):
    """The memory blocks and the references to `inputs` that five repetitions leave behind."""

    def held(repetitions):
        for _ in range(repetitions):
            work()
        gc.collect(1)
        return sys.getallocatedblocks() + sum(map(sys.getrefcount, inputs))

    before = held(2)
    return held(5) - before
