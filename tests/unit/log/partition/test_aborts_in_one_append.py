"""One append of a follower can hold an abort marker and later transactions. No read may miss an abort because of it."""

from random import Random

import pytest

from odradek.log.records.record import ControlType
from odradek.log.segments.txn_index import ENTRY
from tests.support.appends import append_as_leader
from tests.support.memory_store import MemoryStore
from tests.unit.log.harness import batch, end_transaction
from tests.unit.log.remote.replicas import Replica

END = 60
LATER_FIRST_OFFSET = 1000


def leader_of_short_transactions(directory, seed):
    leader, random, sequences = Replica(directory, MemoryStore()), Random(seed), [0, 0, 0]
    leader.configure(segment_bytes=1 << 20)
    log = leader.lead(0).log
    log.producers.config.transaction_verification_enable = False

    def write(producer):
        options = {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequences[producer]}
        append_as_leader(log, batch(b"v", transactional=True, **options), 0)
        sequences[producer] += 1

    while log.log_end_offset < END:
        producer = random.randrange(len(sequences))
        for _ in range(random.randint(1, 4)):
            write(producer)
            end_transaction(log, producer, random.choice((ControlType.ABORT, ControlType.ABORT, ControlType.COMMIT)))
        if random.random() < 0.3:
            write(producer)
    for producer in range(len(sequences)):
        end_transaction(log, producer, ControlType.ABORT)
    return leader


def spans(transactions):
    return [(txn.producer_id, txn.first_offset, txn.last_offset) for txn in transactions]


@pytest.mark.parametrize("seed", range(5))
def test_a_follower_that_catches_up_writes_its_leaders_transaction_index(tmp_path, seed):
    leader = leader_of_short_transactions(tmp_path / "leader", seed)
    follower = Replica(tmp_path / "follower", MemoryStore(), leader.log.config)
    follower.log.append_as_follower(leader.log.read(0, 1 << 20).records.read())
    assert follower.log.active_segment.txn_index.entries() == leader.log.active_segment.txn_index.entries()


@pytest.mark.parametrize("seed", range(5))
def test_a_stored_last_stable_offset_beyond_the_marker_hides_no_abort(tmp_path, seed):
    """Followers of Kafka and of earlier releases have stored the first offset of a later transaction."""
    leader = leader_of_short_transactions(tmp_path, seed)
    log, index = leader.log, leader.log.active_segment.txn_index
    entries = index.entries()
    stored = [
        txn._replace(last_stable_offset=LATER_FIRST_OFFSET) if txn.last_stable_offset > txn.last_offset else txn
        for txn in entries
    ]
    assert stored != entries
    with open(index.path, "wb") as file:
        file.write(b"".join(ENTRY.pack(0, *txn) for txn in stored))
    index.reopen()
    leader.roll()
    manifest = leader.upload().stored
    for start in range(0, END, 3):
        for end in range(start + 1, END, 5):
            expected = spans(txn for txn in entries if txn.last_offset >= start and txn.first_offset < end)
            assert spans(log.local.collect_aborted(start, end, log.segments[0])) == expected
            assert spans(leader.logs.reader.aborted(leader.place, manifest, start, end)) == expected
