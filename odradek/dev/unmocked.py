"""JSON and randomness for the code that runs in a user's process, where a test may have replaced the originals.

The pytest plugin imports this module before any test runs. The same goes for `odradek.timer.clock.UnfrozenClock`.
"""

from __future__ import annotations

from json import JSONDecoder, JSONEncoder
from os import urandom
from typing import Any

_ENCODE = JSONEncoder().encode
_DECODE = JSONDecoder().decode


def to_json(value: object) -> bytes:
    return _ENCODE(value).encode()


def from_json(data: bytes | bytearray) -> Any:
    """Parse JSON with the original decoder. Raises ValueError."""
    return _DECODE(data.decode())


def random_hex(size: int) -> str:
    """Unpredictable text of `size` bytes."""
    return urandom(size).hex()
