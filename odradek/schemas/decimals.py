"""Decimals that are stored as an unscaled integer, as Avro and Confluent's Protobuf type store them."""

from __future__ import annotations

import decimal

MAX_PRECISION = 38
"""Digits of Spark's widest decimal."""

_MAX_BITS = 8000
"""Conversion between bits and digits takes quadratic time."""
# A larger scale is written with an exponent: five bytes could otherwise ask for two billion zeros.
_MAX_PLAIN_SCALE = 100
_EXACT = decimal.Context(prec=decimal.MAX_PREC, Emax=decimal.MAX_EMAX, Emin=decimal.MIN_EMIN)


def unscaled_decimal(unscaled: bytes, scale: int) -> decimal.Decimal:
    """The exact value of a big-endian two's-complement integer with `scale` digits after the point.

    Raises ValueError beyond 1,000 significant bytes.
    """
    number = int.from_bytes(unscaled, "big", signed=True)
    if number.bit_length() > _MAX_BITS:
        raise ValueError(f"a decimal of {len(unscaled)} bytes is too long")
    return decimal.Decimal(number).scaleb(-scale, _EXACT)


def decimal_text(unscaled: bytes, scale: int) -> str:
    """Format the value of `unscaled_decimal` as text."""
    return format(unscaled_decimal(unscaled, scale), "f" if abs(scale) <= _MAX_PLAIN_SCALE else "E")
