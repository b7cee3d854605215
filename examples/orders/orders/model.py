"""An order, and its form as JSON."""

import json
from dataclasses import asdict, dataclass
from datetime import UTC, datetime, timedelta
from typing import Self


@dataclass(frozen=True)
class Order:
    id: str
    at: datetime
    country: str
    cents: int

    def to_json(self) -> bytes:
        return json.dumps({**asdict(self), "at": self.at.isoformat()}).encode()

    @classmethod
    def from_json(cls, value: bytes) -> Self:
        """Raises ValueError, with the reason, for anything but a valid order."""
        if len(value) > 10_000:
            raise ValueError("an order has at most 10,000 bytes")
        try:
            match json.loads(value):
                case {"id": str(id_), "at": str(at), "country": str(country), "cents": cents}:
                    if type(cents) is not int or not 0 < cents < 10**9:
                        raise ValueError("cents must be a positive integer below a billion")
                    if (time := datetime.fromisoformat(at)).tzinfo is None:
                        raise ValueError("at needs a time zone")
                    # A single order from the future would move Spark's watermark, and make all later orders late.
                    if time > datetime.now(UTC) + timedelta(minutes=5):
                        raise ValueError("at is in the future")
                    return cls(id_, time.astimezone(UTC), country, cents)
        except (OverflowError, RecursionError) as error:
            raise ValueError(str(error)) from error
        raise ValueError("an order needs cents, and the strings id, at and country")
