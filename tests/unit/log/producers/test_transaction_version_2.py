"""A partition's rules for transaction version 2, in the orders that only races bring about."""

import pytest

from odradek.log.errors import InvalidProducerEpochError, InvalidTxnStateError
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from tests.support.appends import append_as_leader
from tests.unit.log.harness import Harness, batch

PRODUCER = 7


@pytest.fixture
def log(tmp_path):
    """With an open transaction of epoch 0."""
    opened = Harness(tmp_path).open()
    write(opened, 0, 0, start(opened, 0))
    return opened


def start(log, epoch):
    return log.maybe_start_transaction_verification(PRODUCER, 0, epoch, adds_partition=True)


def write(log, epoch, sequence, guard):
    data = batch(b"x", producer_id=PRODUCER, producer_epoch=epoch, base_sequence=sequence, transactional=True)
    append_as_leader(log, data, 0, verification_guard=guard)


def mark(log, epoch, version=2):
    marker = build_end_txn_marker(PRODUCER, epoch, EndTxnMarker(ControlType.COMMIT, 0), log.env.clock.wall_ms())
    append_as_leader(log, marker, 0, AppendOrigin.COORDINATOR, transaction_version=version)


def test_the_next_transaction_keeps_its_guard_across_the_marker_and_its_retry(log):
    guard = start(log, 1)
    mark(log, 1)
    mark(log, 1)
    write(log, 1, 0, guard)
    assert log.has_ongoing_transaction(PRODUCER, 1)


def test_a_marker_of_version_1_still_ends_every_verification(log):
    guard = start(log, 1)
    mark(log, 1, version=0)
    with pytest.raises(InvalidTxnStateError):
        write(log, 1, 0, guard)


@pytest.mark.parametrize("verifies", [True, False])
def test_a_write_that_the_marker_overtakes_is_rejected_for_its_epoch(log, verifies):
    log.producers.config.transaction_verification_enable = verifies
    guard = start(log, 0)
    mark(log, 1)
    with pytest.raises(InvalidProducerEpochError):
        write(log, 0, 1, guard)
    assert start(log, 0) is None


def test_partitions_are_added_even_if_verification_is_disabled(log):
    log.producers.config.transaction_verification_enable = False
    assert log.maybe_start_transaction_verification(PRODUCER, 0, 1) is None
    assert start(log, 1) is not None


def test_a_marker_needs_a_higher_epoch_than_the_open_transaction(log):
    with pytest.raises(InvalidProducerEpochError):
        mark(log, 0)
    assert log.has_ongoing_transaction(PRODUCER, 0)
