# cython: wraparound=False, initializedcheck=False
"""The loops that follow a table of nodes through payloads, and note each value in a cell.

A cell has two numbers: a value and 1, or the start and end of bytes in the data. Zeros mean that the value is absent,
so no span may end at 0. A node has one cell for each item of the nearest array or map around it, or else for each
record, so values may arrive in any order.

The three formats share a module because C inlines calls only within one, and each module takes seconds to compile.
They call the shortest methods of `Loop` through the class, because Cython does not inline a method that is inherited.
Every number stays within the type that the `.pxd` gives it, so the source has the same results when it runs as it is.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from odradek.frames.schemas.columnar.nodes import (
    BOOLEAN,
    BYTES,
    ENUM,
    FIXED,
    FIXED32,
    FIXED64,
    INT,
    LONG,
    NOTHING,
    RECORD,
    REFUSED,
    REPEATED,
    REST,
    STRING,
    UNION,
    VARINT,
    Node,
)
from odradek.log.records import slices

_MAX_DEPTH = 60
"""Below the limit of every row decoder. It also bounds the C stack."""
_SLICE_BYTES = 1 << 18
"""About a millisecond of work, after which other threads get their turn."""
_INT32_MAX, _INT64_MAX, _UINT64_MAX = 2**31 - 1, 2**63 - 1, 2**64 - 1
_EACH_BYTE, _HIGH_BITS = 0x0101010101010101, ~0x7F7F7F7F7F7F7F7F
_GOLDEN_RATIO, _FNV_PRIME = 0x9E3779B97F4A7C15, 0x100000001B3
_NULL, _TRUE, _ALSE = (int.from_bytes(each, "little") for each in (b"null", b"true", b"alse"))
_WORD = np.dtype((np.record, [("bits", "<i8")]))
_CELL = np.dtype((np.record, [("first", np.int64), ("second", np.int64)]))


class _UnusualError(Exception):
    """The payload is left to the row decoder, which knows its value or what is wrong with it."""


def _words(data: Any) -> Any:
    """The eight bytes from each position on, so that one check of an index serves for all of them."""
    return np.ndarray(max(len(data) - 7, 0), _WORD, data, strides=(1,))


def _plain_bytes(bits: int) -> int:
    """How many of eight bytes come before a control character, a quote, a backslash or a byte that is not ASCII.

    Each sum sets the high bit of the bytes that pass its test, and an ASCII byte carries nothing into the next.
    """
    printable = bits + 0x60 * _EACH_BYTE
    no_quote = (bits ^ 0x22 * _EACH_BYTE) + 0x7F * _EACH_BYTE
    no_backslash = (bits ^ 0x5C * _EACH_BYTE) + 0x7F * _EACH_BYTE
    others = (bits | ~(printable & no_quote & no_backslash)) >> 7 & _EACH_BYTE
    if not others:
        return 8
    before = ~others & others - 1 & _EACH_BYTE
    return before * _EACH_BYTE >> 56 & 0xFF  # the sum of its bytes


class Loop:
    """What the formats share: a position in a payload, and the cells. The arguments are NumPy arrays."""

    def __init__(self, data: Any, spans: Any, nodes: Any, cells: Any, refused: Any) -> None:
        self.data: memoryview = data.data
        self.words, self.cells = _words(data), cells.view(_CELL).reshape(-1)
        self.spans, self.refused = spans.data, refused.data
        self.nodes: Sequence[Node] = nodes
        self.at = self.end = 0

    def read(self, root: int, row: int) -> int:
        """Read some payloads from this row on, and mark those that are refused. Returns the next row."""
        budget = _SLICE_BYTES
        try:
            while row < len(self.spans) and budget > 0:
                self.at, self.end = self.spans[row, 0], self.spans[row, 1]
                budget -= self.end - self.at + 16
                self.payload(root, row)
                if self.at != self.end:
                    raise _UnusualError
                row += 1
        except _UnusualError:
            self.refused[row] = True
            row += 1
        return row

    def payload(self, root: int, row: int) -> None:
        raise NotImplementedError

    def put(self, node: int, index: int, first: int, second: int) -> None:
        cell = self.nodes[node].cell
        if cell >= 0:
            self.cells[cell + index].first = first
            self.cells[cell + index].second = second

    def is_written(self, node: int, index: int) -> bool:
        cell = self.nodes[node].cell
        return cell >= 0 and self.cells[cell + index].second != 0

    def new_item(self, node: int, index: int) -> int:
        """Count an item of an array or map, and return its index. Items beyond the room share one spare cell."""
        cell = self.nodes[node].cell
        if cell < 0:
            return 0
        self.put(node, index, self.cells[cell + index].first + 1, 1)
        item = self.nodes[node].used
        self.nodes[node].used = item + 1
        return min(item, self.nodes[node].room)

    def numbers(self, node: int, index: int, count: int) -> None:
        """Read items that are numbers, faster than one by one: so many, or with -1 all up to the end."""
        child, room = self.nodes[node].child, self.nodes[node].room
        op, item = self.nodes[child].op, self.nodes[node].used
        first = item
        while item - first < count or (count < 0 and self.at < self.end):
            self.put(child, min(item, room), self.number(child, op), 1)
            item += 1
        cell = self.nodes[node].cell
        if cell >= 0 and item > first:
            self.put(node, index, self.cells[cell + index].first + item - first, 1)
            self.nodes[node].used = item

    def skip(self, size: int) -> int:
        """Pass so many bytes, and return where they begin."""
        start = self.at
        if not 0 <= size <= self.end - start:
            raise _UnusualError
        self.at = start + size
        return start

    def byte(self) -> int:
        at = self.at
        if at >= self.end:
            raise _UnusualError
        self.at = at + 1
        return self.data[at]

    def varint(self) -> int:
        """At most 64 bits, of which the last is the sign."""
        at, end = self.at, min(self.end, self.at + 9)
        value = shift = 0
        while at < end:
            byte = self.data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                self.at = at
                return value
            shift += 7
        self.at = at
        return self.with_sign(value)

    def with_sign(self, value: int) -> int:
        """Read the tenth byte of a varint."""
        byte = self.byte()
        if byte > 1:
            raise _UnusualError
        return value - _INT64_MAX - 1 if byte else value

    def zigzag(self) -> int:
        bits = self.varint()
        return (bits >> 1 & _INT64_MAX) ^ -(bits & 1)

    def fixed32(self) -> int:
        start = self.skip(4)
        value = 0
        for place in range(4):
            byte = self.data[start + place]
            value |= byte << 8 * place
        return value

    def number(self, node: int, op: int) -> int:
        """Read a value that fits a cell. A float is kept as its bits."""
        if op == VARINT:
            return self.varint()
        if op == FIXED64:
            start = self.skip(8)
            return int(self.words[start].bits)
        if op in (LONG, INT, ENUM):
            value = self.zigzag()
            if op == LONG or (op == INT and ~_INT32_MAX <= value <= _INT32_MAX) or 0 <= value < self.nodes[node].extent:
                return value
        elif op == NOTHING:
            return 0
        elif op == FIXED32:
            return self.fixed32()
        elif op == BOOLEAN and (value := self.byte()) < 2:
            return value
        raise _UnusualError

    def span(self, node: int, index: int, size: int) -> None:
        """Keep so many bytes, which must be UTF-8 if the node is a string."""
        at = self.skip(size)
        end = at + size
        self.put(node, index, at, end)
        if self.nodes[node].op == STRING:
            while end - at >= 8 and not self.words[at].bits & _HIGH_BITS:
                at += 8
            if (
                size < 8 or end - at >= 8 or self.words[end - 8].bits & _HIGH_BITS
            ):  # not all ASCII, or too short to tell
                while at < end:
                    at = at + 1 if self.data[at] < 0x80 else self.character(at, end)

    def character(self, at: int, end: int) -> int:
        """The end of a UTF-8 character other than ASCII. Surrogates and overlong forms are refused."""
        lead = self.data[at]
        after = at + (2 if lead < 0xE0 else 3 if lead < 0xF0 else 4)
        if not 0xC2 <= lead <= 0xF4 or after > end:
            raise _UnusualError
        low = 0xA0 if lead == 0xE0 else 0x90 if lead == 0xF0 else 0x80
        high = 0x9F if lead == 0xED else 0x8F if lead == 0xF4 else 0xBF
        for position in range(at + 1, after):
            if not low <= self.data[position] <= high:
                raise _UnusualError
            low, high = 0x80, 0xBF
        return after


class AvroLoop(Loop):
    def payload(self, root: int, row: int) -> None:
        self.values(root, row, 0)

    def values(self, following: int, index: int, depth: int) -> None:
        """Read a node and its following siblings."""
        if depth > _MAX_DEPTH:
            raise _UnusualError
        while following:
            node, following = following, self.nodes[following].next
            if self.nodes[node].op == UNION:
                node = self.branch(node, index)
            op = self.nodes[node].op
            if op == LONG:
                Loop.put(self, node, index, Loop.zigzag(self), 1)
            elif op in (STRING, BYTES):
                self.span(node, index, Loop.zigzag(self))
            elif op == RECORD:
                Loop.put(self, node, index, 0, 1)
                self.values(self.nodes[node].child, index, depth + 1)
            elif op == REPEATED:
                self.blocks(node, index, depth + 1)
            elif op in (FIXED, REST):
                self.span(node, index, self.nodes[node].extent if op == FIXED else self.end - self.at)
            else:
                Loop.put(self, node, index, self.number(node, op), 1)

    def branch(self, union: int, index: int) -> int:
        """The node of the branch that was written."""
        number = Loop.zigzag(self)
        Loop.put(self, union, index, number, 1)
        node = self.nodes[union].child
        while node and number > 0:
            node, number = self.nodes[node].next, number - 1
        if number or not node:
            raise _UnusualError
        return node

    def blocks(self, node: int, index: int, depth: int) -> None:
        """Every item takes a byte or more, since schemas with other arrays are not parsed."""
        Loop.put(self, node, index, 0, 1)
        while count := Loop.zigzag(self):
            if count < 0:
                Loop.varint(self)  # the block's size in bytes
            if not self.at - self.end <= count <= self.end - self.at:
                raise _UnusualError
            if self.nodes[self.nodes[node].child].op in (LONG, INT, FIXED32, FIXED64):
                self.numbers(node, index, max(count, -count))
                continue
            for _ in range(max(count, -count)):
                self.values(self.nodes[node].child, Loop.new_item(self, node, index), depth)


class ProtobufLoop(Loop):
    """Refuses what a parser would merge, replace or set aside: a singular field or a oneof that occurs twice, a known
    field with another wire type, and groups."""

    def payload(self, root: int, row: int) -> None:
        Loop.put(self, root, row, self.at, self.end)
        self.fields(root, row, 0)

    def fields(self, message: int, index: int, depth: int) -> None:
        if depth > _MAX_DEPTH:
            raise _UnusualError
        last = self.nodes[message].child
        while self.at < self.end:
            tag = self.short_varint()
            node, wire = self.field(message, last, tag >> 3), tag & 7
            if tag < 8 or (not node and self.nodes[message].is_closed):
                raise _UnusualError
            if not node:
                self.scalar(0, 0, wire)
                continue
            last = node
            if self.nodes[node].op == REPEATED:
                self.items(node, index, wire, depth)
                continue
            oneof = self.nodes[node].oneof
            if Loop.is_written(self, node, index) or (oneof and Loop.is_written(self, oneof, index)):
                raise _UnusualError
            if oneof:
                Loop.put(self, oneof, index, 0, 1)
            self.value(node, index, wire, depth)

    def short_varint(self) -> int:
        """A tag or a length: at most five bytes and 32 bits."""
        start = self.at
        value = Loop.varint(self)
        if self.at - start > 5 or value >> 32:
            raise _UnusualError
        return value

    def field(self, message: int, last: int, number: int) -> int:
        """The node with this number, or 0. The search begins at the last field, since most come in order."""
        node = last
        while node and self.nodes[node].number != number:
            node = self.nodes[node].next or self.nodes[message].child
            if node == last:
                return 0
        return node

    def items(self, node: int, index: int, wire: int, depth: int) -> None:
        """Read one item of a repeated field, or several that are packed."""
        item = self.nodes[node].child
        op = self.nodes[item].op
        if wire != BYTES or op in (BYTES, STRING, RECORD):
            self.value(item, Loop.new_item(self, node, index), wire, depth)
        else:
            outer_end = self.enter()
            self.numbers(node, index, -1)
            self.end = outer_end

    def value(self, node: int, index: int, wire: int, depth: int) -> None:
        op = self.nodes[node].op
        if wire == (BYTES if op == STRING else op):
            self.scalar(node, index, wire)
        elif wire == BYTES and op == RECORD:
            outer_end = self.enter()
            Loop.put(self, node, index, self.at, self.end)
            self.fields(node, index, depth + 1)
            self.end = outer_end
        else:
            raise _UnusualError

    def enter(self) -> int:
        """Read a length, and end after so many bytes. Returns the end until now."""
        outer_end = self.end
        start = self.skip(self.short_varint())
        self.at, self.end = start, self.at
        return outer_end

    def scalar(self, node: int, index: int, wire: int) -> None:
        if wire == VARINT:
            Loop.put(self, node, index, Loop.varint(self), 1)
        elif wire == BYTES:
            self.span(node, index, self.short_varint())
        elif wire in (FIXED32, FIXED64):
            Loop.put(self, node, index, self.number(node, wire), 1)
        else:
            raise _UnusualError


class JsonLoop(Loop):
    """Reads strict JSON. Python's parser also takes NaN, lone surrogates, longer integers and repeated properties.

    A value's node keeps the span of its text, and names a further node for each kind of value. The data begins with the
    names of the properties. Its second half is free: a string with escapes is written there without them. Each half
    ends with eight spare bytes, so that a word can be read anywhere.
    """

    def __init__(self, data: Any, spans: Any, nodes: Any, cells: Any, refused: Any) -> None:
        super().__init__(data, spans, nodes, cells, refused)
        self.writable = data.data
        self.text_start = self.text_end = 0

    def payload(self, root: int, row: int) -> None:
        self.value(root, row, 0)
        self.token()

    def peek(self) -> int:
        """The next byte, or 0 at the end."""
        return self.data[self.at] if self.at < self.end else 0

    def token(self) -> int:
        """Pass white space, and peek."""
        while (byte := self.peek()) <= ord(" ") and byte in b" \t\n\r":
            self.at += 1
        return byte

    def takes(self, byte: int) -> bool:
        """Pass this byte if it is the next."""
        if self.peek() != byte:
            return False
        self.at += 1
        return True

    def expect(self, byte: int) -> None:
        if self.token() != byte:
            raise _UnusualError
        self.at += 1

    def keep(self, part: int, index: int, first: int, second: int) -> None:
        if part == REFUSED:
            raise _UnusualError
        Loop.put(self, part, index, first, second)

    def value(self, node: int, index: int, depth: int) -> None:
        if depth > _MAX_DEPTH:
            raise _UnusualError
        byte = self.token()
        start = self.at
        if byte == ord('"'):
            self.string()
            self.keep(self.nodes[node].if_string, index, self.text_start, self.text_end)
        elif byte <= ord("9"):
            self.numeral(node, index)
        elif byte == ord("{"):
            self.properties(self.nodes[node].if_object, index, depth + 1)
        elif byte == ord("["):
            self.items(self.nodes[node].if_array, index, depth + 1)
        else:
            self.word(node, index)
        Loop.put(self, node, index, start, self.at)

    def items(self, node: int, index: int, depth: int) -> None:
        self.keep(node, index, 0, 1)
        self.at += 1
        count = 0
        while self.token() != ord("]"):
            if count:
                self.expect(ord(","))
            self.value(self.nodes[node].child, Loop.new_item(self, node, index), depth)
            count += 1
        self.at += 1
        if not self.nodes[node].least <= count <= self.nodes[node].most:
            raise _UnusualError

    def properties(self, node: int, index: int, depth: int) -> None:
        self.keep(node, index, 0, 1)
        self.at += 1
        count = required = 0
        expected = self.nodes[node].child
        while self.token() != ord("}"):
            if count:
                self.expect(ord(","))
            if child := expected if self.takes_label(expected) else self.named(node, expected):
                if Loop.is_written(self, child, index):
                    raise _UnusualError
                required += self.nodes[child].is_required
                expected = self.nodes[child].next or self.nodes[node].child
                self.value(child, index, depth)
            else:
                item = Loop.new_item(self, node, index)
                Loop.put(self, self.nodes[node].key, item, self.text_start, self.text_end)
                self.value(self.nodes[node].others, item, depth)
            count += 1
        self.at += 1
        if required < self.nodes[node].least:
            raise _UnusualError

    def takes_label(self, node: int) -> bool:
        """Pass the property's name and its colon, if they come next and are written as usual."""
        self.token()
        label = self.nodes[node].name_end
        size = self.nodes[node].label_end - label
        if not 0 < size <= self.end - self.at or not self.are_same(self.at, label, size):
            return False
        self.at += size
        return True

    def are_same(self, one: int, other: int, size: int) -> bool:
        while size >= 8:
            if self.words[one].bits != self.words[other].bits:
                return False
            one, other, size = one + 8, other + 8, size - 8
        return not (self.words[one].bits ^ self.words[other].bits) & _INT64_MAX >> 63 - 8 * size

    def named(self, parent: int, expected: int) -> int:
        """Read a name and its colon, and return that property, or 0. The search begins at the expected one."""
        self.string()
        self.expect(ord(":"))
        node, size = expected, self.text_end - self.text_start
        while node:
            name = self.nodes[node].name_start
            if self.nodes[node].name_end - name == size and self.are_same(self.text_start, name, size):
                return node
            node = self.nodes[node].next or self.nodes[parent].child
            if node == expected:
                break
        return 0

    def word(self, node: int, index: int) -> None:
        has_f = self.takes(ord("f"))
        letters = self.fixed32()
        if letters == (_ALSE if has_f else _TRUE):
            self.keep(self.nodes[node].if_boolean, index, 0 if has_f else 1, 1)
        elif letters == _NULL and not has_f:
            self.keep(self.nodes[node].if_null, index, 0, 1)
        else:
            raise _UnusualError

    def numeral(self, node: int, index: int) -> None:
        """Keep an integer's value, or the span of any other number. Refuse what may be too large for its type."""
        start = self.at
        is_negative = self.takes(ord("-"))
        first = self.at
        value = self.integer()
        size = self.at - first
        if not 0 < size <= 200 or (size > 1 and self.data[first] == ord("0")):
            raise _UnusualError
        if self.takes(ord(".")):
            self.digits()
        if self.peek() in b"eE":
            self.at += 1
            is_small = not self.takes(ord("+")) and self.takes(ord("-"))
            if self.digits() > 2 and not is_small:
                raise _UnusualError
        if self.at > first + size:
            self.keep(self.nodes[node].if_float, index, start, self.at)
        elif value < 0:
            raise _UnusualError
        else:
            self.keep(self.nodes[node].if_integer, index, -value if is_negative else value, 1)

    def digits(self) -> int:
        """Pass one digit or more, and return their number."""
        start = at = self.at
        while at < self.end and ord("0") <= self.data[at] <= ord("9"):
            at += 1
        if at == start:
            raise _UnusualError
        self.at = at
        return at - start

    def integer(self) -> int:
        """Pass any digits, and return their value, or -1 if it is beyond a long."""
        at, value = self.at, 0
        fitting = min(at + 18, self.end)
        while at < fitting and 0 <= (digit := self.data[at] - ord("0")) <= 9:
            at, value = at + 1, value * 10 + digit
        while fitting <= at < self.end and 0 <= (digit := self.data[at] - ord("0")) <= 9:
            at, value = at + 1, value * 10 + digit if 0 <= value <= (_INT64_MAX - digit) // 10 else -1
        self.at = at
        return value

    def string(self) -> None:
        """Read a string, whose characters then lie between `text_start` and `text_end`."""
        self.expect(ord('"'))
        self.text_start = self.at
        self.text_end = self.characters()
        if not self.takes(ord('"')):
            self.unescape()

    def characters(self) -> int:
        """Pass on to the next quote or backslash, and return its position."""
        at = self.at
        while at < self.end:
            byte = self.data[at]
            if byte in b'"\\':
                self.at = at
                return at
            if not 0x20 <= byte < 0x80:
                at = self.character(at, self.end)
                continue
            while (plain := _plain_bytes(int(self.words[at].bits))) == 8 and at + 8 < self.end:
                at += 8
            at += plain
        raise _UnusualError

    def unescape(self) -> None:
        """From a string's first backslash: write all its characters to the free half, where they take no more room."""
        start = self.text_start
        self.text_start = out = start + len(self.data) // 2
        while True:
            if self.at > start:
                slices.copy(self.writable, out, self.data, start, self.at - start)
                out += self.at - start
            if self.byte() == ord('"'):
                break
            out = self.write_character(out, self.escaped())
            start = self.at
            self.characters()
        self.text_end = out

    def write_character(self, out: int, code: int) -> int:
        more = 0 if code < 0x80 else 1 if code < 0x800 else 2 if code < 0x10000 else 3
        self.writable[out] = (0xFF80 >> more | code >> 6 * more) & 0xFF if more else code
        for place in range(1, more + 1):
            self.writable[out + place] = 0x80 | code >> 6 * (more - place) & 0x3F
        return out + more + 1

    def escaped(self) -> int:
        """From behind a backslash: the code point."""
        byte = self.byte()
        if byte in b'"\\/':
            return byte
        if byte in b"btn":
            return ord("\b") if byte == ord("b") else ord("\t") if byte == ord("t") else ord("\n")
        if byte in b"fr":
            return ord("\f") if byte == ord("f") else ord("\r")
        if byte == ord("u"):
            code = self.hexadecimal()
            if not 0xD800 <= code < 0xE000:
                return code
            if code < 0xDC00 and self.takes(ord("\\")) and self.takes(ord("u")):
                low = self.hexadecimal()
                if 0xDC00 <= low < 0xE000:
                    return 0x10000 + ((code & 0x3FF) << 10 | low & 0x3FF)
        raise _UnusualError

    def hexadecimal(self) -> int:
        code = 0
        start = self.skip(4)
        for at in range(start, start + 4):
            byte = self.data[at]
            if ord("0") <= byte <= ord("9"):
                code = code * 16 + byte - ord("0")
            elif ord("a") <= byte | 0x20 <= ord("f"):
                code = code * 16 + (byte | 0x20) - ord("a") + 10
            else:
                raise _UnusualError
        return code


def widen_integers(data: Any, spans: Any, out: Any) -> None:
    """Write signed big-endian integers of at most 16 bytes as the 16 bytes of Arrow's decimals."""
    for row in range(len(spans)):
        start, end = spans[row, 0], spans[row, 1]
        sign = 0xFF if start < end and data[start] >= 0x80 else 0
        for place in range(16):
            out[16 * row + place] = data[end - 1 - place] if place < end - start else sign


def hash_keys_of_maps(data: Any, offsets: Any, owners: Any, out: Any) -> None:
    """FNV-1a of each key, seeded with the number of its map. The sign bit is dropped."""
    for row in range(len(owners)):
        found = owners[row] + 1
        found = found * _GOLDEN_RATIO & _UINT64_MAX
        for at in range(offsets[row], offsets[row + 1]):
            found = (found ^ data[at]) * _FNV_PRIME & _UINT64_MAX
        out[row] = found & _INT64_MAX
