"""What a scan has found in a batch, as bits. They are facts: `validation/` decides what follows from them."""

from __future__ import annotations

from typing import Final

from odradek.log.records.batch import CONTROL_MASK, TIMESTAMP_TYPE_MASK, TRANSACTIONAL_MASK

# From the attributes.
SENT_WITH_APPEND_TIME: Final = TIMESTAMP_TYPE_MASK
TRANSACTIONAL: Final = TRANSACTIONAL_MASK
CONTROL: Final = CONTROL_MASK
FIRST_CODEC: Final = 1 << 8
"""Shifted left by the number of the codec."""
ANY_CODEC: Final = 0xFF * FIRST_CODEC
UNKNOWN_CODEC: Final = 0xE0 * FIRST_CODEC

# From the header.
MISFRAMED: Final = 1 << 16
"""The bytes are not exactly one batch of format 2. Only `TRANSACTIONAL` is reported with it."""
OVERSIZED: Final = 1 << 17
"""The checksum is not computed then."""
WRONG_CHECKSUM: Final = 1 << 18
NUMBERED: Final = 1 << 19
"""The base offset is not 0."""
MISCOUNTED: Final = 1 << 20
"""There is no record, the count and the last offset delta disagree, or a producer has no sequence."""

# From the records.
NULL_KEY: Final = 1 << 21
UNORDERED: Final = 1 << 22
"""The offset deltas do not count up from 0."""
ODD_TIMESTAMP: Final = 1 << 23
"""One is negative or does not fit in 64 bits."""
WRONG_MAX_TIMESTAMP: Final = 1 << 24

# Set by the checks.
NEEDS_CREATE_TIME: Final = 1 << 25
"""The header has to be given this timestamp type and the largest timestamp."""
NEEDS_APPEND_TIME: Final = 1 << 26
"""The header has to be given this timestamp type and the time of the append."""
REBUILT: Final = 1 << 27
"""It is not one batch as it was sent: it has been rebuilt, or stands for copied batches."""
REFUSED: Final = 1 << 28

EVERYTHING: Final = (1 << 29) - 1
"""Every batch has one of these."""
