"""The replay of transactions gives what a follower's checks give, without their work for each batch."""

import os
import random
from unittest.mock import Mock

import pytest

from odradek.log.partition import producer_replay
from odradek.log.producers import unstable_transactions
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.batch import MAX_INT32, RecordBatch
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.segments.txn_index import AbortedTxn, TransactionIndex
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock
from tests.unit.log.harness import Harness, batch


def data(offset, producer, epoch=0, sequence=0, transactional=True):
    options = {"producer_id": producer, "producer_epoch": epoch, "base_sequence": sequence}
    built = batch(b"a", b"b", timestamp=offset, transactional=transactional, **options)
    RecordBatch(built).assign(offset, -1)
    return built


def marker(offset, producer, epoch=0, kind=ControlType.ABORT, coordinator_epoch=0):
    return build_end_txn_marker(producer, epoch, EndTxnMarker(kind, coordinator_epoch), offset, base_offset=offset)


def drawn(rng):
    for offset in range(0, 2400, 2):
        producer, epoch = rng.randrange(6), offset // 200 + (rng.random() < 0.03)
        if producer and rng.random() < 0.5:
            kind = rng.choice((ControlType.COMMIT, ControlType.ABORT, ControlType.ABORT))
            found = RecordBatch(marker(offset, producer, epoch, kind, int(rng.random() < 0.03)))
            found.set_max_timestamp(int(rng.random() < 0.1), offset + (rng.random() < 0.1))
            yield found
        else:
            yield RecordBatch(data(offset, producer, epoch, rng.choice((0, offset, MAX_INT32)), producer > 0))


@pytest.mark.parametrize("seed", range(3))
def test_the_state_and_the_index_are_those_of_the_checked_way(tmp_path, seed):
    rng, index, aborted, ended = random.Random(seed), TransactionIndex(tmp_path / "index", 0), [], []
    ours, checked = (ProducerStateManager(TopicPartition("t", 0), os.devnull, ManualClock()) for _ in range(2))
    batches = list(drawn(rng))
    while batches:
        count = rng.choice((1, 5, 40, 40, 300))
        part, batches = batches[:count], batches[count:]
        producer_replay.load_producers(ours, part, index)
        for each in part:
            if txn := producer_replay.apply_checked(checked, each):
                aborted += [AbortedTxn(*txn[:3], checked.last_stable_offset(txn))] * txn.is_aborted
                ended.append(txn)
                checked.complete_txn(txn)
        assert [(e, e.encoded) for e in ours.entries()] == [(e, e.encoded) for e in checked.entries()]
    assert index.entries() == aborted
    assert index.checksum == TransactionIndex(index.path, 0).checksum
    opened = [e.current_txn_first_offset for e in checked.entries() if e.current_txn_first_offset is not None]
    for high_watermark in range(0, 2410, 7):
        ours.on_high_watermark_updated(high_watermark)
        unstable = [txn.first_offset for txn in ended if txn.last_offset >= high_watermark]
        assert ours.first_unstable_offset == min(opened + unstable, default=None)


def test_a_recovery_does_not_write_parse_or_sort_for_each_abort(tmp_path, monkeypatch):
    def calls(rounds):
        harness, counted = Harness(tmp_path / str(rounds)), []
        harness.partition_dir.mkdir(parents=True)
        nested = (
            data(at, 1) + data(at + 2, 2) + marker(at + 4, 2) + marker(at + 5, 1) for at in range(0, 6 * rounds, 6)
        )
        (harness.partition_dir / f"{0:020d}.log").write_bytes(b"".join(nested))
        with monkeypatch.context() as patch:
            patch.setattr(unstable_transactions, "sorted", sorted, raising=False)
            for owner, name in (
                (os, "open"),
                (unstable_transactions, "sorted"),
                (producer_replay, "apply_checked"),
                (producer_replay, "marker_of"),
            ):
                counted.append(Mock(wraps=getattr(owner, name)))
                patch.setattr(owner, name, counted[-1])
            log = harness.open(clean=False)
        assert len(log.active_segment.txn_index.entries()) == 2 * rounds
        log.close()
        return [each.call_count for each in counted]

    assert calls(20) == calls(200)
