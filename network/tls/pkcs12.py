"""Which certificates of a PKCS12 store Java trusts: trusted certificate entries, and each key's own certificate.

`cryptography` checks and reads the store, but does not expose the attributes that tell these from the issuers in a
key's chain, so they are read here (RFC 7292, RFC 8018).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from odradek.network.tls.certificates import elements

# Object identifiers, DER-encoded.
_DATA = bytes.fromhex("2a864886f70d010701")
_PBES2 = bytes.fromhex("2a864886f70d01050d")
_CERTIFICATE_BAG = bytes.fromhex("2a864886f70d010c0a0103")
_LOCAL_KEY_ID = bytes.fromhex("2a864886f70d010915")
_JAVA_TRUSTED = bytes.fromhex("6086480186f966adca7b0101")
_HASHES = {
    bytes.fromhex(f"2a864886f70d02{last:02x}"): name
    for last, name in enumerate(("sha1", "sha224", "sha256", "sha384", "sha512"), 7)
}
_AES_KEY_BYTES = {bytes.fromhex(f"6086480165030401{last:02x}"): size for last, size in ((2, 16), (22, 24), (42, 32))}
_SEQUENCE = 0x30


def trusted_by_java(data: bytes, password: str | None) -> list[bytes] | None:
    """The certificates of a PKCS12 store that Java trusts, in DER.

    None if they are encrypted with a scheme older than PBES2 with AES.
    """
    try:
        bags = list(_bags(data, password))
        key_ids = {attributes.get(_LOCAL_KEY_ID) for kind, _, attributes in bags if kind != _CERTIFICATE_BAG} - {None}
        return [
            _at(value, 0, 1, 0)
            for kind, value, attributes in bags
            if kind == _CERTIFICATE_BAG and (_JAVA_TRUSTED in attributes or attributes.get(_LOCAL_KEY_ID) in key_ids)
        ]
    except (LookupError, ValueError):
        return None


def _bags(data: bytes, password: str | None) -> Iterator[tuple[bytes, bytes, dict[bytes, bytes]]]:
    """Type, value and attributes of each entry."""
    for part in _children(_at(data, 0, 1, 1, 0, 0)):
        contents = _at(part, 1, 0) if _at(part, 0) == _DATA else _decrypted(_at(part, 1, 0, 1), password or "")
        for bag in _children(_at(contents, 0)):
            kind, value, *attributes = _children(bag)
            yield kind, value, {_at(each, 0): _at(each, 1) for each in _children(b"".join(attributes))}


def _decrypted(info: bytes, password: str) -> bytes:
    if _at(info, 1, 0) != _PBES2:
        raise LookupError("not PBES2")
    derivation, encryption = _children(_at(info, 1, 1))
    salt, iterations, *optional = elements(_at(derivation, 1))
    digest = next((_HASHES[_at(each.content, 0)] for each in optional if each.tag == _SEQUENCE), "sha1")
    size = _AES_KEY_BYTES[_at(encryption, 0)]
    key = hashlib.pbkdf2_hmac(digest, password.encode(), salt.content, int.from_bytes(iterations.content), size)
    padded = Cipher(algorithms.AES(key), modes.CBC(_at(encryption, 1))).decryptor().update(_at(info, 2))
    return padded[: -padded[-1]]


def _children(content: bytes) -> list[bytes]:
    return [each.content for each in elements(content)]


def _at(content: bytes, *path: int) -> bytes:
    """The content of the element that these positions lead to, one per level of nesting."""
    for position in path:
        content = _children(content)[position]
    return content
