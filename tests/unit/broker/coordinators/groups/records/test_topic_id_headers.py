"""Without `kafka4`, the topic id of an offset is in a header of its record."""

import pytest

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
