"""``--on-decode-error``: a record that cannot be decoded is skipped, or printed as it is stored."""

from __future__ import annotations

from odradek.client.errors import CommandError


class Undecodable(CommandError):
    """The record or its schema is at fault, unlike an unreachable registry or a missing package."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{reason}; use --on-decode-error skip or raw to continue")
        self.reason = reason
