"""Reads one MessagePack value with `msgpack`, within limits that hold for the whole value.

The library's limits apply to each array or map alone, so containers are entered here, and it decodes the rest.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgpack

from odradek.broker.console.records.json_pieces import SHORT_BYTES, Members, Utf8
from odradek.reporting.plurals import counted

MAX_DEPTH = 64
MAX_ITEMS = 1_000_000
"""Array items and map entries in one value: one byte of data can become an object of 64 bytes."""
_MAX_KEY_DEPTH = 2
_MAX_KEY_BYTES = 256 * 1024
"""Of a key that is not a string, which has to be built whole."""
# First bytes.
_ARRAYS = frozenset({*range(0x90, 0xA0), 0xDC, 0xDD})
_MAPS = frozenset({*range(0x80, 0x90), 0xDE, 0xDF})
_STRING_HEADS = {0xD9: 2, 0xDA: 3, 0xDB: 5}


class MessagePackError(ValueError):
    """The bytes are no MessagePack value."""


def unpack(data: bytes, *, into: Callable[[Any], None] | None = None) -> Any:
    """The value; maps become dicts with texts as keys. Raises `MessagePackError`, also for bytes left over.

    `into` takes the value instead, in the form for `write_json`: containers are decoded while it reads them in order.
    """
    reader = _Reader(data, is_lazy=into is not None)
    try:
        value = reader.value(0) if into is None else into(reader.value(0))
    except (msgpack.OutOfData, IndexError):
        raise MessagePackError("MessagePack: the data ends inside a value") from None
    except ValueError as error:
        raise MessagePackError(f"MessagePack: {str(error) or 'unknown type'}") from None
    if left := len(data) - reader.unpacker.tell():
        raise MessagePackError(f"MessagePack: {counted(left, 'byte')} left over")
    return value


class _Reader:
    def __init__(self, data: bytes, *, is_lazy: bool) -> None:
        self._is_lazy = is_lazy
        self._data = data
        self._items_left = MAX_ITEMS
        self._open_keys = 0
        self._key_start = 0
        self.unpacker = msgpack.Unpacker(
            max_buffer_size=len(data) + 1,
            unicode_errors="replace",
            ext_hook=lambda kind, content: {"extension": kind, "bytes": content.hex()},
        )
        self.unpacker.feed(data)

    def value(self, depth: int) -> Any:
        if depth > MAX_DEPTH:
            raise ValueError("nested too deeply")
        start = self.unpacker.tell()
        first, is_lazy = self._data[start], self._is_lazy and not self._open_keys
        if first in _ARRAYS:
            items = (self.value(depth + 1) for _ in self._items(self.unpacker.read_array_header()))
            return items if is_lazy else list(items)
        if first in _MAPS:
            pairs = (
                (self._key(depth + 1), self.value(depth + 1)) for _ in self._items(self.unpacker.read_map_header())
            )
            return Members(pairs) if is_lazy else dict(pairs)
        if is_lazy and first in _STRING_HEADS:
            self.unpacker.skip()
            text = memoryview(self._data)[start + _STRING_HEADS[first] : self.unpacker.tell()]
            return Utf8(text) if len(text) > SHORT_BYTES else str(text, "utf-8", "replace")
        value = self.unpacker.unpack()
        if self._is_lazy and self._open_keys and self.unpacker.tell() - self._key_start > _MAX_KEY_BYTES:
            raise ValueError(f"a map key that is not a string has more than {_MAX_KEY_BYTES} bytes")
        if isinstance(value, msgpack.Timestamp):
            return {"timestamp": value.seconds} | ({"nanoseconds": value.nanoseconds} if value.nanoseconds else {})
        return value

    def _items(self, size: int) -> range:
        self._items_left -= size
        if self._items_left < 0:
            raise ValueError(f"more than {MAX_ITEMS} items")
        return range(size)

    def _key(self, depth: int) -> str | Utf8:
        if not self._open_keys:
            self._key_start = self.unpacker.tell()
            if self._data[self._key_start] in _STRING_HEADS:
                text: str | Utf8 = self.value(depth)
                return text
        # The text of a key quotes the keys inside it, which doubles their backslashes at every level.
        if self._open_keys == _MAX_KEY_DEPTH:
            raise ValueError("map keys are nested too deeply")
        self._open_keys += 1
        key = str(self.value(depth))
        self._open_keys -= 1
        return key
