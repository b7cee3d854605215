"""Equal values that thousands hold are one object."""

from __future__ import annotations

from typing import NamedTuple

from odradek.platform.interning import interned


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
