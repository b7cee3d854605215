"""Compares the flat rows of a message with its objects."""

from odradek.network.protocol.errors import ProtocolError

UNBOUNDED = 1 << 62


def row_of(struct):
    """The row of a struct, with lists for all arrays and None for a struct that was never set."""
    return tuple(_value(getattr(struct, field.slot), field) for field in struct.FIELDS)


def _value(value, field):
    if value is None:
        return None
    if field.kind == "struct":
        return row_of(value)
    if field.kind == "array":
        return [_value(each, field.element) for each in value]
    return bytes(value) if field.kind == "records" else value


def comparable(value):
    """Makes an absent array equal an empty one, records equal their bytes, and NaN equal itself."""
    if isinstance(value, list | tuple):
        return [comparable(each) for each in value]
    if isinstance(value, memoryview | bytearray):
        return bytes(value)
    return repr(value) if isinstance(value, float) else value


def decode_both(cls, data, version, start=0):
    """The message and its end. The rows must have the same values, or raise a ProtocolError with the same text."""
    try:
        row = comparable(cls.decode_rows[version](data, start, UNBOUNDED))
    except ProtocolError as error:
        row = str(error)
    try:
        message, end = cls.decode_from(data, start, version)
    except ProtocolError as error:
        refusal = error
    else:
        assert row == comparable(row_of(message))
        return message, end
    assert row == str(refusal)
    raise refusal
