"""Decimals that are stored as an unscaled integer, as Avro and Confluent's Protobuf type store them."""

from __future__ import annotations

import decimal

MAX_PRECISION = 38
"""Digits of Spark's widest decimal."""

_EXACT = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN)


def unscaled_decimal(unscaled: bytes, scale: int) -> decimal.Decimal:
    """The exact value of a big-endian two's-complement integer with `scale` digits after the point."""
    return decimal.Decimal(int.from_bytes(unscaled, "big", signed=True)).scaleb(-scale, _EXACT)
