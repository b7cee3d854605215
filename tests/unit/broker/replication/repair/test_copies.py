"""Which batches of other replicas a repair takes, and when offsets count as missing."""

from types import SimpleNamespace

import pytest

from odradek.broker.replication.repair.copies import CompactedError, Copies, NoCopyError, Waiver
from odradek.log.cleaner.survivors import empty_batch
from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import Record
from odradek.network.protocol.replica_tags import LogSummary
from tests.support.batches import build_batch

OFFSETS = range(2, 5)
DAMAGED, GIVEN_UP = object(), object()


def copies_of(logs, isr=(1, 2, 3), policy="delete", waiver=Waiver.NONE):
    """For a leader with only epoch 0. `logs` has each offset's epoch or `DAMAGED`, or None for an absent broker."""

    def summary(partition, broker):
        if logs[broker] is None:
            raise ConnectionError
        return LogSummary()

    def batches(partition, broker, offsets):
        for offset, epoch in logs[broker].items():
            if offset >= offsets.start:
                if epoch is DAMAGED:
                    raise CorruptRecordError("wrong checksum")
                record = Record(offset, 0, b"k", b"v")
                if epoch is GIVEN_UP:
                    yield RecordBatch(empty_batch(RecordBatch(build_batch([record], partition_leader_epoch=0))))
                else:
                    yield RecordBatch(build_batch([record], partition_leader_epoch=epoch))

    peers = SimpleNamespace(isr=lambda _: isr, others=lambda _: list(logs), summary=summary, batches=batches)
    epochs = SimpleNamespace(epoch_at=lambda offset: 0)
    log = SimpleNamespace(
        config=LogConfig(cleanup_policy=frozenset({policy})), leader_epoch_cache=epochs, high_watermark=9
    )
    return Copies(peers, SimpleNamespace(is_leader=True, leader_id=1), log, waiver)


def fetched(copies, lost=None):
    return [
        (each.base_offset, each.partition_leader_epoch)
        for each in copies.fetch(OFFSETS, copies.all, lost, is_compacted=False)
    ]


def test_records_of_another_history_are_not_taken():
    copies = copies_of({2: {2: 0, 3: 1, 4: 1}, 3: {3: 0, 4: 0}}, isr=(1,))
    assert fetched(copies) == [(2, 0), (3, 0), (4, 0)]


def test_the_isr_knows_an_epoch_that_was_lost_with_the_damage():
    assert fetched(copies_of({2: {2: 0, 3: 1, 4: 1}})) == [(2, 0), (3, 1), (4, 1)]


def test_given_up_offsets_are_filled_from_another_replica_and_accepted_only_if_all_lack_them():
    with_gap = {2: 0, 4: GIVEN_UP}
    assert fetched(copies_of({2: with_gap, 3: {3: 0, 4: 0}})) == [(2, 0), (3, 0), (4, 0)]
    assert fetched(copies_of({2: with_gap, 3: with_gap})) == [(2, 0), (4, 0)]
    with pytest.raises(NoCopyError, match="offset 3 was found; broker 3: cannot be reached"):
        fetched(copies_of({2: with_gap, 3: None}))


@pytest.mark.parametrize("waiver", Waiver)
def test_a_compacted_range_is_not_spliced_into_an_uncompacted_log(waiver):
    compacted = {2: 0, 4: 0}
    assert fetched(copies_of({2: compacted, 3: {3: 0}}, waiver=waiver), []) == [(2, 0), (3, 0), (4, 0)]
    with pytest.raises(CompactedError):
        fetched(copies_of({2: compacted, 3: compacted}, waiver=waiver), [])


def test_a_compacted_copy_outside_the_isr_is_neither_spliced_nor_given_up_without_force():
    logs, lost = {2: dict.fromkeys(OFFSETS, 0)}, []
    copies = copies_of(logs, (1,), "compact", Waiver.DAMAGED_EVERYWHERE)
    with pytest.raises(NoCopyError, match="broker 2: is not in the ISR"):
        list(copies.fetch(OFFSETS, copies.mixable(), lost, is_compacted=True))
    copies = copies_of(logs, (1,), "compact", Waiver.ALSO_UNREACHED)
    assert not list(copies.fetch(OFFSETS, copies.mixable(), lost, is_compacted=True))
    assert lost == [OFFSETS]


@pytest.mark.parametrize("bad", [range(1), range(3, 4), range(3, 20), range(5, 39), range(30, 40)], ids=str)
def test_only_what_a_copy_lacks_is_given_up_if_it_does_not_report_its_damage(bad):
    copies = copies_of({2: {at: DAMAGED if at in bad else 0 for at in range(40)}}, waiver=Waiver.DAMAGED_EVERYWHERE)
    lost = []
    kept = [each.base_offset for each in copies.fetch(range(40), copies.all, lost, is_compacted=False)]
    assert (kept, lost) == ([at for at in range(40) if at not in bad], [bad])
