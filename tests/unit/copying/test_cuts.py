"""Where `--until` ends a partition."""

import pytest

from odradek.client.errors import CommandError
from odradek.copying.backup.catalog import read_run
from odradek.copying.backup.cuts import Cut, find_cuts
from odradek.log.records.record import Record
from tests.support.batches import build_batch
from tests.support.copy_models import ModelLog, ModelSource
from tests.support.memory_store import MemoryStore
from tests.unit.copying.test_backup_files import Inline, back_up


def saved(*batches, start=0):
    """A store and a topic, whose batches have records with these timestamps, and a file each."""
    store, log = MemoryStore(), ModelLog()
    for timestamps in batches:
        records = [Record(at, timestamp, b"k", b"v") for at, timestamp in enumerate(timestamps, log.end)]
        log.batches.append(bytes(build_batch(records, codec=1)))
        log.end += len(records)
        back_up(store, ModelSource(a=[log]))
    log.start = start
    return store, read_run(store, back_up(store, ModelSource(a=[log]))).topics["a"]


@pytest.mark.parametrize(
    ("batches", "start", "expected"),
    [
        ([], 0, Cut(0)),
        ([[1, 2], [3, 9]], 0, Cut(4)),
        ([[1, 2], [10, 11]], 0, Cut(2, 2)),
        ([[1, 9, 10], [11]], 0, Cut(2, 2)),
        ([[10], [11]], 0, Cut(0, 2)),
        ([[1, 99, 2], [3, 4], [12]], 0, Cut(1, 5, 3)),
        ([[99, 1, 2], [12]], 1, Cut(3, 1)),
    ],
)
def test_a_partition_ends_before_its_first_record_that_is_not_earlier(batches, start, expected):
    store, topic = saved(*batches, start=start)
    assert find_cuts(store, Inline(), "a", topic, 10) == [expected]


def test_a_damaged_file_gives_no_cut():
    store, topic = saved([1], [11])
    store.damage(min(store.keys("records/")))
    with pytest.raises(CommandError, match="is damaged"):
        find_cuts(store, Inline(), "a", topic, 10)
