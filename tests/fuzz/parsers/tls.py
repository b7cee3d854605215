"""DER names, certificates and JKS key stores."""

import hashlib

from cryptography import x509

from odradek.network.tls import certificates
from odradek.network.tls.stores import JKS_MAGIC, JksStore
from tests.fuzz.parsers.draw import Draw

_ED25519 = bytes.fromhex("300506032b6570")
_ATTRIBUTES = ("550403", "55040a", "55040b", "550409", "550405", "0992268993f22c640119", "2a864886f70d010901", "883701")
_PASSWORD = "secret"


def _der(draw, tag, *parts):
    content = b"".join(part for part in parts if not draw.wrong())
    length = draw.number(len(content)) % 2**64
    size = (length.bit_length() + 7) // 8
    return bytes([tag]) + (bytes([length]) if length < 128 else bytes([128 + size]) + length.to_bytes(size)) + content


def name(draw):
    def attribute():
        tag, encoding = draw.pick(*[(0x0C, "utf-8")] * 3, (0x13, "ascii"), (0x16, "ascii"), (0x04, "utf-8"))
        text = "".join(draw.several(lambda: draw.pick("alice", "é", *' ,=+<>#;"\\\r\n\0'), 4))
        kind = _der(draw, 6, bytes.fromhex(draw.choice(_ATTRIBUTES)))
        return _der(draw, 0x30, kind, _der(draw, tag, text.encode(encoding, "ignore")))

    return _der(
        draw, 0x30, *draw.several(lambda: _der(draw, 0x31, *sorted([attribute(), *draw.several(attribute, 1)])))
    )


def certificate(draw):
    """Its signature is zeros: no parser verifies it."""
    draw.rate /= 3
    year = draw.pick(1950, 1999, 2000, 2049, 2050, 9999)
    time = draw.damaged(b"%d0228235959Z" % year)
    end = _der(draw, 0x17, time[2:]) if year < 2050 else _der(draw, 0x18, time)
    subject = x509.Name.from_rfc4514_string(draw.pick("CN=a", "CN=b,O=" + "c" * 150)).public_bytes()
    hosts = _der(draw, 0x30, b"\x87\4\x7f\0\0\1", *draw.several(lambda: _der(draw, 0x82, b"h" * draw.pick(1, 140))))
    extension = _der(draw, 0x30, b"\6\3\x55\x1d\x11", draw.pick(b"", b"\1\1\xff"), _der(draw, 4, hosts))
    version, extensions = draw.pick((b"", b""), (b"\xa0\3\2\1\2", _der(draw, 0xA3, _der(draw, 0x30, extension))))
    validity = _der(draw, 0x30, b"\x17\x0d500101000000Z", end)
    key = _der(draw, 0x30, _ED25519, _der(draw, 3, bytes(33)))
    issuer = x509.Name.from_rfc4514_string("CN=issuer").public_bytes()
    body = _der(draw, 0x30, version, b"\2\1\1", _ED25519, issuer, validity, subject, key, extensions)
    return draw.damaged(_der(draw, 0x30, body, _ED25519, _der(draw, 3, bytes(65))))


def read_certificate(data):
    return certificates.subject(data), str(certificates.not_after(data)), sorted(certificates.alternative_names(data))


def read_by_cryptography(data):
    found = x509.load_der_x509_certificate(data)
    names = set()
    for extension in found.extensions:
        if isinstance(extension.value, x509.SubjectAlternativeName):
            for each in extension.value:
                der = x509.SubjectAlternativeName([each]).public_bytes()
                names.add(der[2 + max(der[1] - 128, 0) :])
    return found.subject.public_bytes(), str(found.not_valid_after_utc), sorted(names)


def _digest(data):
    return hashlib.sha1(_PASSWORD.encode("utf-16-be") + data).digest()


def _protected_key(draw):
    key = b"\x30\x2e\2\1\0" + _ED25519 + b"\4\x22\4\x20" + draw.randbytes(32)
    stream = draw.randbytes(20)
    for _ in range(3):
        stream += _digest(stream[-20:])
    covered = stream[:20] + bytes(a ^ b for a, b in zip(key, stream[20:], strict=False)) + _digest(key)
    return _der(draw, 0x30, bytes.fromhex("300e060a2b060104012a021101010500"), _der(draw, 4, covered))


def key_store(draw):
    version = draw.pick(1, 2, 2)
    valid = Draw(draw.random())
    valid.rate = 0

    def stored():
        return (draw.sized(b"X.509", 2) if version == 2 else b"") + draw.sized(certificate(valid))

    entries = [(2, each) for each in draw.several(stored, 2)]
    if chain := draw.several(stored, 2):
        entries.append((1, draw.sized(_protected_key(draw)) + draw.fixed(len(chain), 4) + b"".join(chain)))
    data = JKS_MAGIC + draw.fixed(version, 4) + draw.fixed(len(entries), 4)
    for alias, (kind, body) in enumerate(entries):
        data += draw.fixed(kind, 4) + draw.sized(b"%d" % alias, 2) + bytes(8) + body
    return draw.damaged(data + _digest(b"Mighty Aphrodite" + data))


def read_key_store(data):
    store = JksStore(data, _PASSWORD)
    return store.private_key(_PASSWORD), store.chain, store.trusted
