import pytest

from odradek.log.remote import manifest_format, upload
from tests.support.memory_store import MemoryStore
from tests.unit.log.remote.replicas import Replica


@pytest.fixture
def replica(tmp_path, monkeypatch):
    """Creates replicas on one store, with objects so small that a few records fill parts, chunks and pages."""
    monkeypatch.setattr(upload, "PART_BYTES", 400)
    monkeypatch.setattr(upload, "CHUNK_BYTES", 160)
    monkeypatch.setattr(manifest_format, "PAGE_SEGMENTS", 3)
    store, names = MemoryStore(), iter("abcdef")
    return lambda: Replica(tmp_path / next(names), store)
