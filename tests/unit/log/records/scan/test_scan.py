"""The scan of a batch in C beside that in Python, and the traits to which a topic's rules apply."""

import gc
import random
import sys
from collections import Counter

import pytest

from odradek.log.config import LogConfig
from odradek.log.errors import DecompressionError, LogError
from odradek.log.records import traits
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.budget import Budget
from odradek.log.records.compression.codecs import Codec, decompress
from odradek.log.records.compression.readers import XERIAL_HEADER, XERIAL_MAGIC
from odradek.log.records.scan import python_scan
from odradek.log.records.validation.batch_checks import HEADER_FAULTS, apply_rules, concerns_of
from odradek.log.segments import header_checks
from odradek.log.segments.file_records import FileRecords
from tests import sized
from tests.support.native_walk import compiled
from tests.support.record_bytes import drawn_batch, scanned
from tests.support.wire import batch, produce_request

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


@pytest.fixture(scope="module")
def module(tmp_path_factory):
    return compiled(tmp_path_factory)


@pytest.fixture(scope="module")
def portable(tmp_path_factory):
    return compiled(tmp_path_factory, "-DNO_CRC_INSTRUCTION")


@pytest.fixture
def native(module):
    return module.scan


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_both_scans_give_the_same_results(native, seed):
    rng, seen = random.Random(seed), Counter()
    for _ in range(700):
        data = drawn_batch(rng, NOW)
        arguments = rng.choice((300, 1 << 20, 1 << 20)), rng.choice((0, 0, HEADER_FAULTS, traits.EVERYTHING))
        expected = scanned(python_scan.scan, data, *arguments)
        for buffer in (data, bytearray(data), memoryview(data)):
            assert scanned(native, buffer, *arguments) == expected, (data.hex(), arguments)
        seen.update(["error"] if isinstance(expected, type) else [bit for bit in FOUND_BY_A_SCAN if expected[0] & bit])
    assert set(seen) == {"error", *FOUND_BY_A_SCAN}


@pytest.mark.parametrize("codec", [Codec.SNAPPY, Codec.LZ4])
@pytest.mark.parametrize("value", [b"a" * 300, random.Random(0).randbytes(100), bytes(4080), bytes(4100)], ids=len)
def test_both_scans_agree_on_a_small_block_with_any_byte_changed_or_missing(native, codec, value):
    intact = bytes(batch([value], codec=codec))
    assert not scanned(native, intact, 1 << 20, 0)[0] & HEADER_FAULTS
    for at in range(HEADER_SIZE, len(intact)):
        for changed in (b"", b"\0", bytes([intact[at] ^ 0x80]), bytes([intact[at] ^ 1])):
            data = bytearray(intact[:at] + changed + intact[at + 1 :])
            data[8:12] = (len(data) - 12).to_bytes(4)
            assert scanned(native, data, 1 << 20, 0) == scanned(python_scan.scan, data, 1 << 20, 0), (at, changed)


def test_the_records_of_a_batch_with_a_trait_to_stop_at_are_not_expanded(native):
    rng = random.Random(0)
    for _ in range(100):
        for scan in (native, python_scan.scan):
            assert scan(drawn_batch(rng, NOW), 1 << 20, traits.EVERYTHING, None).traits


@pytest.mark.parametrize("config", CONFIGS, ids=range(len(CONFIGS)))
def test_no_rule_changes_or_refuses_a_batch_that_does_not_concern_its_topic(native, config):
    rng, concerns, unconcerned = random.Random(1), concerns_of(config), 0
    for _ in range(sized.count(700)):
        try:
            found = native(drawn_batch(rng, NOW), config.max_message_bytes, HEADER_FAULTS, Budget(NOW))
        except LogError:
            continue
        if not found.traits & concerns:
            unconcerned += 1
            assert apply_rules(found, AppendOrigin.CLIENT, config, Budget(NOW)) is found
    assert (unconcerned > 0) == (config in CONFIGS[:4])


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_stored_batches_are_judged_alike_with_and_without_the_module(module, portable, tmp_path, monkeypatch, seed):
    rng, starts, offset, intact = random.Random(seed), [0], 0, bytearray()
    for number in range(400):
        count = rng.randint(1, 3)
        stored = RecordBatch(bytearray(batch([bytes(rng.choice((1, 100, 500, 4000)))] * count)))
        stored.assign(offset, number // 150)
        intact += stored.view
        starts.append(len(intact))
        offset += count + (rng.random() < 0.003)
    verdicts = Counter()
    for _ in range(150):
        data = bytearray(intact)
        data[rng.choice(starts[:-1]) + rng.randrange(64)] ^= 1 << rng.randrange(8)
        (tmp_path / "0.log").write_bytes(data)
        file, start, found = FileRecords(str(tmp_path / "0.log")), rng.choice(starts[:-1]), []
        bounds = range(start, len(data)), range(offset), rng.choice((2**63 - 1, rng.randrange(offset)))
        bounds += (lambda at: 0 if at < 250 else None), rng.randint(start, len(data))
        for follow in (module.follow, portable.follow, None):
            monkeypatch.setattr(header_checks, "follow", follow)
            try:
                found.append(
                    tuple(header_checks.check_batches(file.open(), *bounds, checksums=True)._replace(has_gap=None))
                )
            except LogError as error:
                found.append(str(error))
        file.close()
        assert found[0] == found[1] == found[2]
        verdicts[type(found[0])] += 1
    assert min(verdicts[str], verdicts[tuple]) > 5


@pytest.mark.parametrize(
    "header", [XERIAL_MAGIC + bytes(8), XERIAL_MAGIC + b"\xff" * 8, b"\x82SNAFU!\0" + XERIAL_HEADER[8:]]
)
@pytest.mark.parametrize("size", [10, 5000])
def test_a_snappy_header_that_java_cannot_read_is_refused_and_stays_readable_if_stored(native, header, size):
    intact = bytes(batch([bytes(size)], codec=Codec.SNAPPY))
    start, blocks = intact[:HEADER_SIZE], intact[HEADER_SIZE + len(XERIAL_HEADER) :]
    for headers in (XERIAL_HEADER * 2, XERIAL_HEADER + header, *[header] * header.startswith(XERIAL_MAGIC)):
        data = bytearray(start + headers + blocks)
        data[8:12] = (len(data) - 12).to_bytes(4)
        for scan in (native, python_scan.scan):
            assert (scanned(scan, data, 1 << 20, 0) is DecompressionError) == (header in headers)
        assert decompress(Codec.SNAPPY, headers + blocks) == decompress(Codec.SNAPPY, intact[HEADER_SIZE:])


def test_a_scan_keeps_nothing(native):
    rng = random.Random(2)
    batches = [bytes(drawn_batch(rng, NOW)) for _ in range(200)]
    assert growth(lambda: [scanned(native, each, 1 << 20, 0) for each in batches], batches) < len(batches)


def test_a_split_keeps_nothing(module):
    split, request = module.split, produce_request("topic", bytes(300), partition=1000)
    request.transactional_id, request.topic_data = "transaction", request.topic_data * 2
    cases = []
    for version in (8, 9, 13):
        whole = bytes(request.encode(version))
        for at in (*range(60), *range(len(whole) - 340, len(whole) - 290), len(whole) - 1):
            for frame in (whole[:at], whole[:at] + b"\x80" + whole[at + 1 :]):
                cases.append((frame, 0, version >= 9, version >= 13, 3 + at % 2))
    assert {type(split(*each)) for each in cases} == {tuple, bool, type(None)}
    assert growth(lambda: [split(*each) for each in cases], [each[0] for each in cases if len(each[0]) > 1]) < 100


def growth(work, inputs):
    """The memory blocks and the references to `inputs` that five repetitions leave behind."""

    def held(repetitions):
        for _ in range(repetitions):
            work()
        gc.collect(1)
        return sys.getallocatedblocks() + sum(map(sys.getrefcount, inputs))

    before = held(2)
    return held(5) - before
