"""Brokers 1, 11 and 21 are on one machine, and brokers 2 and 12 on another."""

from itertools import combinations

import pytest

from odradek.controller.elections.quorum import machines_of, suffice

MACHINE_OF = {1: 1, 11: 1, 21: 1, 2: 2, 12: 2}


def suffices(isr, min_isr, settled, adding=()):
    replicas = [*adding, *settled]
    return suffice(isr, min_isr, len(replicas), machines_of(replicas, adding, MACHINE_OF))


@pytest.mark.parametrize(
    ("settled", "adding", "min_isr", "isr", "expected"),
    [
        ([1, 2, 3], [11], 2, [1, 11], False),
        ([1, 2, 3], [11], 2, [11, 3], True),
        ([1, 2, 3], [11], 1, [1], True),
        ([1, 2, 3], [11, 12], 3, [1, 11, 2, 12], False),
        ([1, 2], [11], 3, [1, 11, 2], True),
        ([1, 2], [11], 3, [1, 2], False),
        ([1], [11], 2, [1, 11], True),
        ([1, 11, 21], [], 2, [1], False),
        ([1, 11, 2], [3], 2, [1, 11], True),
        ([1, 11, 2, 3], [], 2, [1, 11], False),
    ],
)
def test_machines_and_brokers_both_count(settled, adding, min_isr, isr, expected):
    assert suffices(isr, min_isr, settled, adding) == expected


@pytest.mark.parametrize("min_isr", [1, 2, 3])
def test_a_rolling_restart_stops_no_write_that_enough_brokers_take(min_isr):
    for settled in (each for size in range(1, 6) for each in combinations([*MACHINE_OF, 3], size)):
        for stopped in (1, 2, 3):
            isr = [each for each in settled if MACHINE_OF.get(each, each) != stopped]
            assert suffices(isr, min_isr, settled) == (len(isr) >= min(min_isr, len(settled)))


@pytest.mark.parametrize(
    ("others", "min_isr", "assigned", "expected"),
    [
        ([2, 3], 2, 3, True),
        ([3], 2, 3, False),
        ([3], 1, 3, True),
        ([2, 3], 3, 3, False),
        ([2], 3, 2, False),
        ([], 1, 1, False),
    ],
)
def test_whether_the_others_suffice_without_a_replica_on_a_bad_disk(others, min_isr, assigned, expected):
    assert suffice(others, min_isr, assigned, None) is expected
