"""A follower ends up with its leader's batches, producers, leader epochs and transactions, however they are fetched."""

from random import Random

import pytest

from odradek.log.config import LogConfig
from odradek.log.errors import CorruptRecordError
from odradek.log.producers.entry import ProducerAppendInfo
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import MAX_INT32
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from tests import sized
from tests.support.appends import append_as_leader
from tests.unit.log.harness import Harness, batch

T0 = 1_700_000_000_000


def open_log(directory, segment_bytes=1 << 20):
    log = Harness(directory, LogConfig(segment_bytes=segment_bytes, index_interval_bytes=200)).open()
    log.producers.config.transaction_verification_enable = False
    return log


def write(leader, random, positions, leader_epoch):
    """Producers 0 and 1 are idempotent, 2 and 3 transactional; their sequences wrap around."""
    producer, timestamp = random.randrange(-1, 4), T0 + random.randrange(1000)
    values = [b"v" * random.randrange(80)] * random.choice((1, 1, 3))
    if producer < 0:
        append_as_leader(leader, batch(*values, timestamp=timestamp), leader_epoch)
        return
    epoch, sequence = positions.get(producer, (0, MAX_INT32 - 20))
    if random.random() < 0.15 and producer >= 2 and producer in positions:
        marker = EndTxnMarker(random.choice((ControlType.ABORT, ControlType.COMMIT)), 0)
        records = build_end_txn_marker(producer, epoch, marker, timestamp)
        append_as_leader(leader, records, leader_epoch, AppendOrigin.COORDINATOR)
        return
    if random.random() < 0.03:
        epoch, sequence = epoch + 1, 0
    options = {"producer_id": producer, "producer_epoch": epoch, "base_sequence": sequence}
    records = batch(*values, timestamp=timestamp, transactional=producer >= 2, **options)
    append_as_leader(leader, records, leader_epoch)
    positions[producer] = epoch, (sequence + len(values)) & MAX_INT32


def state(log):
    log.offsets.update_high_watermark(log.log_end_offset)
    data = b"".join(segment.records.range(0, segment.size).read() for segment in log.segments)
    aborted = log.local.collect_aborted(0, log.log_end_offset, log.segments[0])
    return data, log.producers.entries(), log.leader_epoch_cache.entries, aborted, log.last_stable_offset


@pytest.mark.parametrize("seed", sized.seeds(6))
def test_a_follower_has_what_its_leader_has(tmp_path, seed):
    random, positions = Random(seed), {}
    leader, follower = (open_log(tmp_path / name, (1 << 20, 3000)[seed % 2]) for name in ("leader", "follower"))
    for turn in range(60):
        for _ in range(random.choice((1, 3, 12))):
            write(leader, random, positions, turn // 20)
        while (end := follower.log_end_offset) < leader.log_end_offset:
            data = bytearray(leader.read(end, random.choice((30, 150, 400, 9000))).records.read())
            if len(data) > 61 and len(data) >= 12 + int.from_bytes(data[8:12]) and random.random() < 0.1:
                data[61] ^= 1
                with pytest.raises(CorruptRecordError):
                    follower.append_as_follower(data)
                assert follower.log_end_offset == end
            else:
                info = follower.append_as_follower(data)
                assert (
                    info.last_offset + 1 - info.first_offset if info.valid_bytes else 0
                ) == follower.log_end_offset - end
        assert state(follower) == state(leader)
    assert state(follower)[3]


def test_batches_inside_a_transaction_are_only_remembered(tmp_path, monkeypatch):
    leader, follower = open_log(tmp_path / "leader"), open_log(tmp_path / "follower")
    for sequence in range(4):
        records = batch(b"v", producer_id=1, producer_epoch=0, base_sequence=sequence, transactional=True)
        append_as_leader(leader, records, 0)
    follower.append_as_follower(leader.read(0, len(records)).records.read())
    monkeypatch.setattr(ProducerAppendInfo, "append", None)
    assert follower.append_as_follower(leader.read(1, 9000).records.read()).last_offset == 3
    assert state(follower) == state(leader)
