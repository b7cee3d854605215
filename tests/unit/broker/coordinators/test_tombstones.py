"""Batches of tombstones within a topic's size limit."""

from odradek.broker.coordinators.coordinator_log import in_batches


def test_batches_are_filled_in_order_and_never_empty():
    assert list(in_batches([11, 4, 6, 1, 10, 12, 2], int, 10)) == [[11], [4, 6], [1], [10], [12], [2]]
    assert list(in_batches([], int, 10)) == []
