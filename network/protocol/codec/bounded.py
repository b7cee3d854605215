"""The limit on the entries of a request, and the decoder that enforces it.

An entry of two bytes can become objects of several hundred, and more in the response, so the size of a frame bounds
too little. Each element of an array and each tagged field is an entry. Only a frame that has more bytes than the limit
can exceed it, so ordinary requests are decoded without counting.
"""

from __future__ import annotations

from typing import Final

from odradek.network.protocol.codec.decoding import Decoder, DecoderSource, compile_decoder
from odradek.network.protocol.fields import MessageSchema

MAX_ENTRIES: Final = 500_000
"""The largest requests have up to four entries for a partition: its topic, itself, and tagged fields."""
_REPLICAS_PER_ENTRY: Final = 8
_REPLICA_LISTS: Final = ("isr", "isr_with_epochs", "replicas", "broker_ids")
"""How the names of a partition's lists of brokers end. They cost little and are many, so they have their own limit."""


def compile_bounded(message: type[MessageSchema], version: int) -> Decoder:
    """Compiles a decoder that raises TooManyEntriesError before it decodes an array which exceeds the limit."""
    return compile_decoder(message, version, _BoundedDecoder)


class _BoundedDecoder(DecoderSource):
    def build(self, *opening: str) -> Decoder:
        return super().build(*opening, f"left = {MAX_ENTRIES}; replicas_left = {MAX_ENTRIES * _REPLICAS_PER_ENTRY}")

    def count_entries(self, count: str, path: str) -> None:
        self.spend("replicas_left" if path.endswith(_REPLICA_LISTS) else "left", count)

    def only_unknown_tags(self, var: str, count: str) -> None:
        self.emit(f"_, left = skip_tags(data, p, {count}, end, left)")
        super().only_unknown_tags(var, count)
