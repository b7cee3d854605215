"""Without `kafka4`, the topic id of an offset is in a header of its record."""

import pytest

from odradek.broker.coordinators.groups.records.topic_id_headers import RecentHeaders
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import Record
from odradek.log.records.scan.bulk import VALUES, scan
from tests.support.batches import build_batch
from tests.support.offset_stores import Store


@pytest.mark.parametrize("scans", [1, 2, 128])
def test_each_offset_is_loaded_with_the_id_of_its_own_record(scans, monkeypatch):
    monkeypatch.setattr("odradek.broker.coordinators.groups.loader._RUN_SCANS", scans)
    store = Store(has_kafka4=False)
    store.commit(500)
    store.commit(7, name="u-0")
    store.commit(501, 1, "t-1")
    store.commit(8, 2, "u-1")
    store.recreate()
    store.end(1, True)
    store.commit(9, name="u-0")
    store.restart()
    store.end(2, True)
    assert store.running.committed() == {"u-0": 9, "u-1": 8}
    store.commit(3)
    store.recreate()
    store.running.commit({"t-0": 4}, topic_id=bytes(16))  # as by Kafka
    store.restart()
    assert store.offset() == 4


def test_a_load_looks_for_the_header_of_each_record_once(monkeypatch):
    monkeypatch.setattr("odradek.broker.coordinators.groups.loader._RUN_SCANS", 2)
    store, asked, joined = Store(has_kafka4=False), [], RecentHeaders.joined
    store.topics.set("t", 50)
    for number in range(50):
        store.commit(number, name=f"t-{number}")
    monkeypatch.setattr(RecentHeaders, "joined", lambda *given: asked.append(given[2]) or joined(*given))
    store.restart()
    assert store.running.committed() == {f"t-{number}": number for number in range(50)}
    assert len(asked) == 50


@pytest.mark.parametrize("scans", [1, 2, 3, 128])
def test_a_commit_after_a_transactional_one_wins_however_much_later_the_marker_is(scans, monkeypatch):
    monkeypatch.setattr("odradek.broker.coordinators.groups.loader._RUN_SCANS", scans)
    store = Store(has_kafka4=False)
    store.commit(1, 7)
    store.commit(2)
    store.commit(3, name="t-1")
    store.end(7, True)
    store.restart()
    assert store.running.committed() == {"t-0": 2, "t-1": 3}


def test_the_headers_of_plain_and_compressed_batches_in_one_scan_are_found():
    records = [Record(at, 0, b"%d" % at, b"value", (("id", bytes([at]) * 16),) * (at != 3)) for at in range(6)]
    parts = (0, 1, Codec.NONE), (1, 3, Codec.GZIP), (3, 6, Codec.NONE)
    data = b"".join(build_batch(records[start:end], base_offset=start, codec=codec) for start, end, codec in parts)
    found, headers = scan(data, range(6), VALUES), RecentHeaders()
    headers.add(found)
    joined = map(headers.joined, found.bases, found.keys, found.values)
    assert [each[2:-5] for each in joined] == [bytes([at]) * 16 * (at != 3) for at in range(6)]
