"""The record batches that the matrix sends: keyed JSON of uneven size, half of it with a header."""

from __future__ import annotations

import json
import random
import time
from functools import lru_cache

from odradek.log.records.compression.codecs import codec_named
from odradek.log.records.record import BatchBuilder

_MAX_BATCHES, _MAX_RECORDS = 200, 8000
_EVENTS = ("view", "click", "add_to_cart", "checkout", "search", "login", "refund_requested")
_WORDS = (
    *("red", "small", "garden", "wireless", "kitchen", "leather", "winter", "portable", "steel", "lamp", "chair"),
    *("cable", "jacket", "bottle", "notebook", "speaker", "blanket", "mirror", "basket", "charger", "oak", "set"),
)

Event = tuple[bytes, bytes, list[tuple[str, bytes]]]
"""Key, value and headers."""


def event(draw: random.Random) -> Event:
    """Key and value together have about 200 bytes."""
    user = draw.randrange(10 ** draw.randint(3, 8))
    value = {
        "id": f"{draw.getrandbits(96):024x}",
        "user": user,
        "type": draw.choice(_EVENTS),
        "amount": round(draw.expovariate(0.02), 2),
        "path": f"/shop/{draw.choice(_WORDS)}/{draw.randrange(100_000)}",
        "text": " ".join(draw.choices(_WORDS, k=draw.randint(0, 20))),
    }
    headers = [("trace-id", f"{draw.getrandbits(64):016x}".encode())] if draw.random() < 0.5 else []
    return f"user-{user}".encode(), json.dumps(value, separators=(",", ":")).encode(), headers


@lru_cache(maxsize=64)
def batches(codec: str, records: int, transactional: bool = False) -> tuple[bytes, ...]:
    """Different batches of `records` records each. Every target gets the same ones."""
    draw = random.Random(records)
    now_ms = time.time_ns() // 1_000_000
    unset = 0 if transactional else -1  # producers overwrite id, epoch and sequence
    found = []
    for _ in range(max(2, min(_MAX_BATCHES, _MAX_RECORDS // records))):
        builder = BatchBuilder(
            codec=codec_named(codec),
            transactional=transactional,
            producer_id=unset,
            producer_epoch=unset,
            base_sequence=unset,
        )
        for delay in sorted(draw.choices(range(10), k=records)):
            builder.append(now_ms + delay, *event(draw))
        found.append(bytes(builder.build()))
    return tuple(found)
