"""The base of the protocol's enums that are tables."""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Self


class Numbered(IntEnum):
    """A member is declared as its number on the wire, followed by the rest of its `row`."""

    row: tuple[Any, ...]

    def __new__(cls, number: int, *row: Any) -> Self:
        member = int.__new__(cls, number)
        member._value_ = number
        member.row = row
        return member
