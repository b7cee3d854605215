"""The C record walk beside the Python walk and `iter_records`, and the choice between the two."""

import array
import random
import sys
import threading
from collections import Counter
from types import SimpleNamespace

import pytest

from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.record import BatchBuilder, encode_record, iter_records
from odradek.log.records.scan import python_scan, python_walk, summary
from tests import sized
from tests.support.native_walk import compiled
from tests.support.record_bytes import damaged, valid_records, verdict

RECORD = encode_record(0, 5, b"key", b"value")


@pytest.fixture(scope="module")
def native(tmp_path_factory):
    return compiled(tmp_path_factory).summarize


@pytest.fixture(params=["c", "python"])
def summarize(request):
    return request.getfixturevalue("native") if request.param == "c" else python_walk.summarize


def by_iterator(data, count):
    builder = BatchBuilder()
    builder.append(0, None, None)
    header = bytearray(builder.build()[:HEADER_SIZE])
    header[8:12] = (HEADER_SIZE - 12 + len(data)).to_bytes(4)
    header[-4:] = (count & 0xFFFFFFFF).to_bytes(4)
    found = list(iter_records(RecordBatch(bytes(header) + data)))
    times = [record.timestamp for record in found] or [0]
    in_sequence = [record.offset for record in found] == list(range(count))
    return max(times), min(times), in_sequence, any(record.key is None for record in found)


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_the_walk_agrees_with_the_iterator(summarize, seed):
    rng, refused = random.Random(seed), Counter()
    for _ in range(150):
        records = valid_records(rng)
        valid = b"".join(records), len(records)
        assert verdict(by_iterator, *valid) is not None
        for data, count in (valid, *(damaged(rng, records) for _ in range(12))):
            expected = verdict(by_iterator, data, count)
            refused[expected is None] += 1
            # The bytes around the range are valid records, so reading beyond it would go unpunished.
            framed, start, end = RECORD + data + RECORD * 3, len(RECORD), len(RECORD) + len(data)
            assert verdict(summarize, data, count, 0, len(data)) == expected, (data.hex(), count)
            for buffer in (bytearray(framed), memoryview(framed)):
                assert verdict(summarize, buffer, count, start, end) == expected, (data.hex(), count)
    assert min(refused[True], refused[False]) > 300


def test_every_change_of_one_byte_is_judged_as_by_the_iterator(summarize):
    for good in (RECORD, encode_record(0, 0, None, bytes(70)), encode_record(0, 0, b"k", None, [("h", b"v")])):
        for at in {*range(min(len(good), 14)), len(good) - 1}:
            for byte in range(256):
                data = good[:at] + bytes([byte]) + good[at + 1 :]
                assert verdict(summarize, data, 1, 0, len(data)) == verdict(by_iterator, data, 1), data.hex()


def test_the_result_is_a_plain_tuple(summarize):
    found = summarize(RECORD, 1, 0, len(RECORD))
    assert (type(found), repr(found)) == (tuple, "(5, 5, True, False)")
    assert summarize(b"", 0, 0, 0) == summarize(memoryview(bytearray()), 0, 0, 0) == (0, 0, True, False)


def test_positions_count_bytes_in_any_view(summarize):
    view = memoryview(array.array("H", RECORD * 2))
    assert summarize(view, 2, 0, view.nbytes) == (5, 5, False, False)


@pytest.mark.parametrize(
    ("count", "start", "end"),
    [
        (0, -1, -1),
        (0, 99, 99),
        (0, 2, 1),
        (1, 0, 99),
        (1, 0, 1 << 70),
        (1, -(1 << 70), 15),
        (1 << 70, 0, 15),
        (-1, 0, 0),
    ],
)
def test_numbers_out_of_range_are_refused(summarize, count, start, end):
    assert verdict(summarize, RECORD, count, start, end) is None


@pytest.mark.parametrize("arguments", [(), (RECORD, 1, 0), (None, 1, 0, 0), (RECORD, 1, 0, None)])
def test_wrong_arguments_raise_type_error(summarize, arguments):
    with pytest.raises(TypeError):
        summarize(*arguments)


def test_the_buffer_is_released_after_success_and_failure(native):
    data = bytearray(RECORD)
    references = sys.getrefcount(data)
    assert [verdict(native, data, count, 0, len(data)) is None for count in (1, 2)] == [False, True]
    data.clear()  # raises while a buffer is exported
    assert sys.getrefcount(data) == references


def test_other_threads_run_during_a_large_walk(native):
    """With a switch interval of an hour, the other thread runs only if the walk releases the GIL."""
    data, gate, ran = RECORD * 500_000, threading.Lock(), []
    other = threading.Thread(target=lambda: ran.append(gate.acquire()))
    interval = sys.getswitchinterval()
    sys.setswitchinterval(3600)
    try:
        gate.acquire()
        other.start()
        gate.release()
        assert any(native(data, 500_000, 0, len(data)) and ran for _ in range(2000))
    finally:
        sys.setswitchinterval(interval)
        other.join()


@pytest.mark.parametrize(
    ("switch", "error", "cause"),
    [
        ("1", None, "ODRADEK_NO_EXTENSIONS is set"),
        ("", ModuleNotFoundError(), "was not built; install a C compiler"),
        ("", ImportError("wrong ELF class"), "cannot be loaded (wrong ELF class)"),
        ("0", None, None),
        ("", None, None),
    ],
)
def test_the_python_walk_is_chosen_with_a_reason(monkeypatch, switch, error, cause):
    def load(name):
        if error:
            raise error
        return SimpleNamespace(summarize=len, scan=abs, split=max, follow=min, CheckedBatch=tuple)

    monkeypatch.setenv("ODRADEK_NO_EXTENSIONS", switch)
    monkeypatch.setattr(summary, "import_module", load)
    chosen, scan, split, follow, notice = summary._select()
    if cause is None:
        assert (chosen, scan, split, follow, notice) == (len, abs, max, min, None)
    else:
        assert (chosen, scan, split) == (python_walk.summarize, python_scan.scan, None)
        assert cause in notice
