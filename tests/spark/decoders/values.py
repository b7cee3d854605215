"""Scalars at the edges of their types, and damage."""

FLOATS = [0.0, -0.0, 1.0, 2.5, -19.99, 1e22, 1e-320, 1.7976931348623157e308, 2.0**53, float("inf"), float("nan")]
_TEXTS = ["", "a", "ab", "abc", "é", "\u20ac\uffff", "\U0001f600", 'q"\\/\n\t\0', "2026-01-15T10:00:00Z", "x" * 200]
_BYTES = b'\0\1\2\x0a\x0b\x7f\x80\xc0\xe0\xed\xf4\xff"\\,:{}[]0-.eu '


def integer(rng, bits):
    if rng.random() < 0.85:
        return rng.randint(-3, 300)
    edge = 2 ** min(bits - 1, rng.choice([24, 31, 53, 63]))
    return rng.choice([edge - 1, -edge, 1 - edge, rng.randrange(-edge, edge), edge // 2 + 1])


def text(rng):
    return rng.choice(_TEXTS) + str(rng.randrange(1000)) * (rng.random() < 0.5)


def varint(number):
    number, out = number % 2**64, bytearray()
    while number >= 0x80:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    return bytes([*out, number])


def damaged(rng, data):
    """With bytes changed, added, repeated or lost."""
    at, other = rng.randint(0, len(data)), rng.randint(0, len(data))
    byte = bytes([rng.choice(_BYTES) if rng.random() < 0.7 else rng.randrange(256)])
    return rng.choice(
        [
            data[:at],
            data[:at] + byte + data[at + 1 :],
            data[:at] + byte + data[at + 1 :],
            data[:at] + byte + data[at:],
            data[:at] + data[other:],
            data[:at] + data[at + 1 :],
            data[:at] + b"\xff" * rng.choice([4, 9, 10]) + byte + data[at + 1 :],
            data + data[at:],
        ]
    )
