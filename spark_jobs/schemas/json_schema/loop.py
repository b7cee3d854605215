"""The compiled loop over JSON payloads. `columnar.cells` describes its arguments.

A value's node keeps the span of its text, and names a further node for each kind of value. ``data`` begins with the
names of the properties. Its second half is free: a string with escapes is written there without them.

Only strict JSON is read. Python's parser also takes NaN, lone surrogates, longer integers and repeated properties.
"""

from __future__ import annotations

from typing import Any

from odradek.spark_jobs.records.decode_loop import Int64s
from odradek.spark_jobs.records.loops.compiled import compiled
from odradek.spark_jobs.schemas.columnar.cells import (
    CHILD,
    MAX_DEPTH,
    NEXT,
    OWN,
    REFUSED,
    character,
    is_written,
    new_item,
    put,
)

NULL, BOOLEAN, INTEGER, FLOAT, STRING, ARRAY, OBJECT, NAME_START, NAME_END, IS_REQUIRED = range(OWN, OWN + 10)
"""The columns of a value: for each kind the node that keeps it, or `REFUSED`; then those of a property."""
LEAST, MOST, KEY, OTHERS = range(OWN, OWN + 4)
"""The columns of an array, whose child is its item, and of an object, whose children are its properties: limits for the
number of items or of required properties; the nodes for the names and values of undeclared properties."""
_QUOTE, _BACKSLASH, _COMMA, _COLON, _MINUS, _PLUS, _POINT, _ZERO, _NINE = b'"\\,:-+.09'
_OPEN_ARRAY, _CLOSE_ARRAY, _OPEN_OBJECT, _CLOSE_OBJECT, _SLASH = b"[]{}/"
_A, _B, _E, _F, _N, _R, _T, _U = b"abefnrtu"
_NULL, _TRUE, _FALSE = (int.from_bytes(each) for each in (b"null", b"true", b"false"))


@compiled
def read_json(data: Any, edges: Int64s, nodes: Int64s, root: int, cells: Int64s, refused: Any) -> None:
    for row in range(refused.shape[0]):
        refused[row] = _value(data, edges[row], edges[row + 1], nodes, root, cells, row, 0) != edges[row + 1]


def _value(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int, depth: int) -> int:
    """Read a value with the white space around it."""
    start = _blank(data, at, end)
    if start == end or depth > MAX_DEPTH:
        return REFUSED
    byte = data[start]
    if byte | 0x20 == _OPEN_OBJECT:  # or an array
        part = nodes[node, OBJECT if byte == _OPEN_OBJECT else ARRAY]
        if part < 0:
            return REFUSED
        put(nodes, part, cells, index, 0, 1)
        if byte == _OPEN_OBJECT:
            at = _object(data, start + 1, end, nodes, part, cells, index, depth + 1)
        else:
            at = _array(data, start + 1, end, nodes, part, cells, index, depth + 1)
    else:
        kind = STRING
        if byte == _QUOTE:
            at, first, second = _string(data, start + 1, end)
        elif byte > _NINE:
            at, kind, first, second = _word(data, start, end)
        else:
            at, kind, first, second = _number(data, start, end)
        if nodes[node, kind] < 0:
            return REFUSED
        put(nodes, nodes[node, kind], cells, index, first, second)
    if at < 0:
        return REFUSED
    put(nodes, node, cells, index, start, at)
    return _blank(data, at, end)


def _array(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int, depth: int) -> int:
    count = 0
    at = _blank(data, at, end)
    while at < end and data[at] != _CLOSE_ARRAY:
        if count:
            if data[at] != _COMMA:
                return REFUSED
            at += 1
        at = _value(data, at, end, nodes, nodes[node, CHILD], cells, new_item(nodes, node, cells, index), depth)
        if at < 0:
            return REFUSED
        count += 1
    return REFUSED if at == end or count < nodes[node, LEAST] or count > nodes[node, MOST] else at + 1


def _object(data: Any, at: int, end: int, nodes: Int64s, node: int, cells: Int64s, index: int, depth: int) -> int:
    required = 0
    expected = nodes[node, CHILD]
    at = _blank(data, at, end)
    first_key = at
    while at < end and data[at] != _CLOSE_OBJECT:
        if at != first_key:
            if data[at] != _COMMA:
                return REFUSED
            at = _blank(data, at + 1, end)
        if at == end or data[at] != _QUOTE:
            return REFUSED
        at, first, second = _string(data, at + 1, end)
        if at < 0:
            return REFUSED
        at = _blank(data, at, end)
        if at == end or data[at] != _COLON:
            return REFUSED
        item = index
        child = _property(data, first, second, nodes, node, expected)
        if child:
            if is_written(nodes, child, cells, index):
                return REFUSED
            required += nodes[child, IS_REQUIRED]
            expected = nodes[child, NEXT] if nodes[child, NEXT] else nodes[node, CHILD]
        else:
            child = nodes[node, OTHERS]
            item = new_item(nodes, node, cells, index)
            put(nodes, nodes[node, KEY], cells, item, first, second)
        at = _value(data, at + 1, end, nodes, child, cells, item, depth)
        if at < 0:
            return REFUSED
    return REFUSED if at == end or required < nodes[node, LEAST] else at + 1


def _property(data: Any, start: int, end: int, nodes: Int64s, parent: int, expected: int) -> int:
    """The node with this name, or 0. The search begins at the expected one, since most come in order."""
    node = expected
    while node:
        name = nodes[node, NAME_START]
        if nodes[node, NAME_END] - name == end - start:
            at = start
            while at < end and data[at] == data[name + at - start]:
                at += 1
            if at == end:
                return node
        node = nodes[node, NEXT] if nodes[node, NEXT] else nodes[parent, CHILD]
        if node == expected:
            break
    return 0


def _blank(data: Any, at: int, end: int) -> int:
    while at < end and data[at] <= 0x20 and 0x100002600 >> data[at] & 1:  # space, tab, line feed, carriage return
        at += 1
    return at


def _word(data: Any, at: int, end: int) -> tuple[int, int, int, int]:
    """The position, the kind, and the cell of ``null``, ``true`` or ``false``."""
    size = 5 if data[at] == _F else 4
    word = 0
    for position in range(at, at + size if size <= end - at else at):
        word = word << 8 | data[position]
    if word != _NULL and word != _TRUE and word != _FALSE:
        return REFUSED, NULL, 0, 0
    return at + size, (NULL if word == _NULL else BOOLEAN), word == _TRUE, 1


def _number(data: Any, start: int, end: int) -> tuple[int, int, int, int]:
    """The position, the kind, and the cell: an integer's value, or the span of any other number."""
    first = start + (data[start] == _MINUS)
    whole = _digits(data, first, end)
    if whole < 0 or (data[first] == _ZERO and whole > first + 1):
        return REFUSED, INTEGER, 0, 0
    at = whole
    if at < end and data[at] == _POINT:
        at = _digits(data, at + 1, end)
    if at >= 0 and at < end and data[at] | 0x20 == _E:
        has_sign = at + 1 < end and (data[at + 1] == _MINUS or data[at + 1] == _PLUS)
        exponent = at + 1 + has_sign
        at = _digits(data, exponent, end)
        if at - exponent > 2 and data[exponent - 1] != _MINUS:  # it may be beyond the range of a double
            return REFUSED, INTEGER, 0, 0
    if whole - first > 200:  # likewise
        return REFUSED, INTEGER, 0, 0
    if at != whole:
        return at, FLOAT, start, at
    value = 0
    for position in range(first, whole):
        value = value * 10 + data[position] - _ZERO
    if whole - first > 19 or value < 0:  # 19 digits wrap at most once
        return REFUSED, INTEGER, 0, 0
    return at, INTEGER, (-value if first > start else value), 1


def _digits(data: Any, start: int, end: int) -> int:
    """Read one digit or more."""
    at = start
    while at < end and data[at] >= _ZERO and data[at] <= _NINE:
        at += 1
    return at if at > start else REFUSED


def _string(data: Any, start: int, end: int) -> tuple[int, int, int]:
    """From behind the opening quote: the position, and the span of the characters."""
    at = start
    has_escapes = 0
    while at < end:
        byte = data[at]
        if byte == _QUOTE:
            if not has_escapes:
                return at + 1, start, at
            out = data.shape[0] // 2 + start
            out_end = _unescape(data, start, at, out)
            return (REFUSED if out_end < 0 else at + 1), out, out_end
        if byte == _BACKSLASH:
            has_escapes = 1
            at += 2
        elif byte >= 0x20 and byte < 0x80:
            at += 1
        else:
            at = character(data, at, end)
            if at < 0:
                break
    return REFUSED, 0, 0


def _unescape(data: Any, at: int, end: int, out: int) -> int:
    """Write the characters at `out`, where they take no more room. Returns their end."""
    while at < end:
        code = data[at]
        at += 1
        if code == _BACKSLASH:
            at, code = _escaped(data, at, end)
            if at < 0:
                return REFUSED
            if code >= 0x80:
                more = 1 + (code >= 0x800) + (code >= 0x10000)
                data[out] = 0xFF80 >> more | code >> 6 * more
                for n in range(1, more + 1):
                    data[out + n] = 0x80 | (code >> 6 * (more - n) & 0x3F)
                out += more + 1
                continue
        data[out] = code
        out += 1
    return out


def _escaped(data: Any, at: int, end: int) -> tuple[int, int]:
    """From behind a backslash: the position and the code point."""
    byte = data[at]
    if byte != _U:
        if byte == _QUOTE or byte == _BACKSLASH or byte == _SLASH:  # noqa: SIM109 - the compiler has no `in`
            return at + 1, byte
        code = 8 if byte == _B else 9 if byte == _T else 10 if byte == _N else 12 if byte == _F else 13 * (byte == _R)
        return (at + 1 if code else REFUSED), code
    code = _hexadecimal(data, at + 1, end)
    if code >> 11 != 0x1B:
        return (REFUSED if code < 0 else at + 5), code
    low = _hexadecimal(data, at + 7, end)
    if code >= 0xDC00 or low >> 10 != 0x37 or data[at + 5] != _BACKSLASH or data[at + 6] != _U:
        return REFUSED, 0
    return at + 11, 0x10000 + ((code & 0x3FF) << 10 | low & 0x3FF)


def _hexadecimal(data: Any, at: int, end: int) -> int:
    """The value of four digits, or `REFUSED`."""
    if end - at < 4:
        return REFUSED
    code = 0
    for position in range(at, at + 4):
        byte = data[position]
        if byte >= _ZERO and byte <= _NINE:
            code = code << 4 | byte - _ZERO
        elif byte | 0x20 >= _A and byte | 0x20 <= _F:
            code = code << 4 | (byte | 0x20) - _A + 10
        else:
            return REFUSED
    return code
