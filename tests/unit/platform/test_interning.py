"""Equal values that thousands hold are one object."""

from __future__ import annotations

from typing import NamedTuple

from odradek.platform.interning import interned, interned_directory


class Pair(NamedTuple):
    one: int
    other: int


def test_equal_values_are_one_object() -> None:
    numbers = [1, 2, 3]
    first = interned(tuple(numbers))
    assert interned(tuple(numbers)) is first == (1, 2, 3)
    assert interned(tuple(reversed(numbers))) == (3, 2, 1)


def test_equal_values_of_other_types_are_not() -> None:
    plain, pair = interned((7, 8)), interned(Pair(7, 8))
    assert plain == pair
    assert (type(plain), type(pair)) == (tuple, Pair)
    assert type(interned((7, 8))) is tuple


def test_the_directories_of_many_partitions_displace_no_shared_value() -> None:
    replicas = interned(tuple(range(4, 7)))
    for number in range(10_000):
        assert interned_directory(f"/data/t-{number}") is interned_directory(f"/data/t-{number}")
    assert interned(tuple(range(4, 7))) is replicas
