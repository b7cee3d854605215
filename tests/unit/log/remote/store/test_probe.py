"""The probe refuses each way of ignoring a condition, and does not take an outage for one."""

import pytest

from odradek.log.remote.store.interface import Conflict, StoreError
from odradek.log.remote.store.probe import UnsuitableStore, probe
from tests.support.memory_store import MemoryStore, version_of


class Careless(MemoryStore):
    def __init__(self, ignores):
        super().__init__()
        self.ignores = ignores

    def replace(self, key, data, version):
        if not self.ignores(version, key in self.objects):
            return super().replace(key, data, version)
        self.put(key, data)
        return version_of(data)


@pytest.mark.parametrize(
    ("ignores", "message"),
    [
        (lambda version, exists: version is None, "create-only"),
        (lambda version, exists: version is not None, "outdated version"),
        (lambda version, exists: not exists, "deleted object"),
    ],
)
def test_a_store_that_ignores_a_condition_is_refused(ignores, message):
    store = Careless(ignores)
    with pytest.raises(UnsuitableStore, match=message):
        probe(store, "0")
    assert store.objects == {}


def test_a_store_that_refuses_every_version_is_refused():
    class Refusing(MemoryStore):
        def replace(self, key, data, version):
            return super().replace(key, data, version and "another kind of version")

    with pytest.raises(UnsuitableStore, match="refused a write with the current version"):
        probe(Refusing(), "0")


def test_a_conflict_with_its_own_first_attempt_is_no_fault():
    class Retrying(MemoryStore):
        def replace(self, key, data, version):
            super().replace(key, data, version)
            raise Conflict(key)

    store = Retrying()
    probe(store, "0")
    assert store.objects == {}


@pytest.mark.parametrize("operation", ["replace", "get", "delete"])
def test_a_failed_request_is_an_outage(operation):
    store = MemoryStore()
    store.lose_response(operation)
    with pytest.raises(StoreError):
        probe(store, "0")


@pytest.mark.parametrize("position", range(12))
@pytest.mark.parametrize("operation", ["replace", "delete"])
def test_a_late_request_of_an_earlier_probe_does_not_condemn_the_store(operation, position):
    store = MemoryStore()
    store.delay(operation)
    with pytest.raises(StoreError):
        probe(store, "0")
    store.requests.clear()
    store.after = lambda *_: len(store.requests) > position and store.land()
    probe(store, "0")
