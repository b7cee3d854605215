"""What a member says of the records it holds: checked, and as ranges of one type each."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import groupby
from typing import NamedTuple, Protocol

from odradek.network.protocol.errors import ApiError, ErrorCode


class AcknowledgeType(IntEnum):
    """The codes on the wire. GAP says that an acquired offset has no record."""

    GAP = 0
    ACCEPT = 1
    RELEASE = 2
    REJECT = 3
    RENEW = 4


_TYPES = {int(kind): kind for kind in AcknowledgeType}
_RENEW = AcknowledgeType.RENEW


class Acknowledgement(NamedTuple):
    """Consecutive offsets with the same outcome."""

    first_offset: int
    last_offset: int
    type: AcknowledgeType


class WireBatch(Protocol):
    """A batch of a request: one type for all its offsets, or one for each."""

    first_offset: int
    last_offset: int
    acknowledge_types: list[int]


def parse_acknowledgements(batches: Iterable[WireBatch], *, may_renew: bool) -> list[Acknowledgement]:
    """The batches of one partition, in ascending order. Raises INVALID_REQUEST."""
    parsed: list[Acknowledgement] = []
    for batch in batches:
        first, last, types = batch.first_offset, batch.last_offset, batch.acknowledge_types
        if not (parsed[-1].last_offset if parsed else -1) < first <= last:
            raise _invalid(f"the acknowledged offsets {first} to {last} are not in ascending order")
        if len(types) == 1:
            parsed.append(tuple.__new__(Acknowledgement, (first, last, _type_of(types[0], may_renew))))
        elif len(types) == last - first + 1:
            parsed += _by_type(first, types, may_renew)
        else:
            raise _invalid(
                f"offsets {first} to {last} have {len(types)} acknowledge types; expected one for the whole range or "
                "one for each offset"
            )
    return parsed


def _by_type(first: int, types: Sequence[int], may_renew: bool) -> Iterable[Acknowledgement]:
    for code, same in groupby(types):
        following = first + len(list(same))
        yield Acknowledgement(first, following - 1, _type_of(code, may_renew))
        first = following


def _type_of(code: int, may_renew: bool) -> AcknowledgeType:
    kind = _TYPES.get(code)
    if kind is None:
        raise _invalid(f"{code} is not an acknowledge type")
    if kind is _RENEW and not may_renew:
        raise _invalid(
            "the RENEW acknowledge type needs version 2 of the ShareFetch or ShareAcknowledge request with "
            "IsRenewAck set"
        )
    return kind


def _invalid(reason: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, f"Invalid acknowledgement: {reason}.")
