"""Reads one MessagePack value with `msgpack`, within limits that hold for the whole value.

The library's limits apply to each array or map alone, so containers are entered here, and it decodes the rest.
"""

from __future__ import annotations

from typing import Any

import msgpack

from odradek.timer.plurals import counted

MAX_DEPTH = 64
MAX_ITEMS = 1_000_000
"""Array items and map entries in one value: one byte of data can become an object of 64 bytes."""
_MAX_KEY_DEPTH = 2
# First bytes.
_ARRAYS = frozenset({*range(0x90, 0xA0), 0xDC, 0xDD})
_MAPS = frozenset({*range(0x80, 0x90), 0xDE, 0xDF})


class MessagePackError(ValueError):
    """The bytes are no MessagePack value."""


class _RepeatedKey(str):
    """A key that a dict holds beside an equal one."""

    __slots__ = ()
    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        return self is other


def unpack(data: bytes, *, keeps_duplicates: bool = False) -> Any:
    """The value; maps become dicts with texts as keys. Raises `MessagePackError`, also for bytes left over.

    With `keeps_duplicates`, entries whose keys have the same text, such as 1 and "1", all appear in the value's JSON.
    """
    reader = _Reader(data, keeps_duplicates)
    try:
        value = reader.value(0)
    except (msgpack.OutOfData, IndexError):
        raise MessagePackError("MessagePack: the data ends inside a value") from None
    except ValueError as error:
        raise MessagePackError(f"MessagePack: {str(error) or 'unknown type'}") from None
    if left := len(data) - reader.unpacker.tell():
        raise MessagePackError(f"MessagePack: {counted(left, 'byte')} left over")
    return value


class _Reader:
    def __init__(self, data: bytes, keeps_duplicates: bool) -> None:
        self._keeps_duplicates = keeps_duplicates
        self._data = data
        self._items_left = MAX_ITEMS
        self._open_keys = 0
        self.unpacker = msgpack.Unpacker(
            max_buffer_size=len(data) + 1,
            unicode_errors="replace",
            ext_hook=lambda kind, content: {"extension": kind, "bytes": content.hex()},
        )
        self.unpacker.feed(data)

    def value(self, depth: int) -> Any:
        if depth > MAX_DEPTH:
            raise ValueError("nested too deeply")
        first = self._data[self.unpacker.tell()]
        if first in _ARRAYS:
            return [self.value(depth + 1) for _ in self._items(self.unpacker.read_array_header())]
        if first in _MAPS:
            entries: dict[str, Any] = {}
            for _ in self._items(self.unpacker.read_map_header()):
                key = self._key(depth + 1)
                entries[_RepeatedKey(key) if self._keeps_duplicates and key in entries else key] = self.value(depth + 1)
            return entries
        value = self.unpacker.unpack()
        if isinstance(value, msgpack.Timestamp):
            return {"timestamp": value.seconds} | ({"nanoseconds": value.nanoseconds} if value.nanoseconds else {})
        return value

    def _items(self, size: int) -> range:
        self._items_left -= size
        if self._items_left < 0:
            raise ValueError(f"more than {MAX_ITEMS} items")
        return range(size)

    def _key(self, depth: int) -> str:
        # The text of a key quotes the keys inside it, which doubles their backslashes at every level.
        if self._open_keys == _MAX_KEY_DEPTH:
            raise ValueError("map keys are nested too deeply")
        self._open_keys += 1
        key = str(self.value(depth))
        self._open_keys -= 1
        return key
