"""Key stores and trust stores: PEM (in a file or in the configuration itself), PKCS12 and JKS.

A file that is said to be JKS may be PKCS12 and the other way round: Java reads either under both names, and its keytool
writes PKCS12 unless told otherwise. PKCS12 is read by `cryptography` (the extra `odradek[security]`).
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from odradek.network.inputs.small_file import read_small
from odradek.network.inputs.text_files import PEM, TextError, decode
from odradek.network.tls.certificates import CertificateError, elements
from odradek.platform import needs_extra

logger = logging.getLogger("network.tls.stores")

# The match ends with one dash: where files were joined without a line break, the others begin the next block.
_BLOCK = re.compile(r"-BEGIN\s++(?P<label>[A-Z0-9 ]++)(?:-++(?P<body>[A-Za-z0-9+/=\s]++)-++END\s+(?P=label)-)?")
_CERTIFICATE_LABELS = ("CERTIFICATE", "X509 CERTIFICATE")
_CONVERSIONS = {"TRUSTED CERTIFICATE": "openssl x509 -clrtrust", "PKCS7": "openssl pkcs7 -print_certs"}
"""Blocks with certificates in a form that is not read, and the command that converts each."""
_SEQUENCE = rb"\x30(?:[\x00-\x80]|\x81.|\x82..|\x83...|\x84....)"
_PKCS12 = re.compile(_SEQUENCE + rb"\x02\x01\x03", re.DOTALL)
_DER = re.compile(_SEQUENCE + rb"[\x02\x06\x30]", re.DOTALL)
_LINE = 64
TYPES = ("JKS", "PKCS12", "PEM")
MAX_BYTES = 4 << 20
"""Of one store: more than two thousand certificates."""


JKS_MAGIC: Final = b"\xfe\xed\xfe\xed"
_JCEKS_MAGIC: Final = b"\xce\xce\xce\xce"
_JKS_KEY: Final = 1
_JKS_CERTIFICATE: Final = 2
_JKS_DIGEST: Final = 20
_JKS_WHITENER: Final = b"Mighty Aphrodite"


class TlsConfigError(ValueError):
    """TLS that is configured so that it cannot be had; the text names the key."""


@dataclass(frozen=True, slots=True)
class KeyStore:
    """A private key in PEM (encrypted if it was so), and its certificate with those that signed it, in DER."""

    key: bytes = field(repr=False)
    chain: tuple[bytes, ...]

    @property
    def pem(self) -> bytes:
        return self.key + certificates_pem(self.chain)


def read_key_store(location: str, kind: str, password: str | None, key_password: str | None) -> KeyStore:
    """Read a private key and its certificate chain from a key store file. Raises `TlsConfigError`."""
    data = _read("ssl.keystore", location, kind)
    if kind == "PEM":
        source = f"ssl.keystore.location: {location}"
        return pem_key_store(_text(source, data), None, source, source)
    try:
        if data[:4] == JKS_MAGIC:
            store = JksStore(data, password)
            key, chain = store.private_key(key_password if key_password is not None else password), store.chain
        else:
            key, chain, _ = _pkcs12(data, password)
    except ValueError as error:
        raise TlsConfigError(f"ssl.keystore.location: {location} cannot be read: {error}") from None
    if key is None:
        raise TlsConfigError(f"ssl.keystore.location: {location} holds no private key")
    return KeyStore(_pem("PRIVATE KEY", key), tuple(chain))


def pem_key_store(
    key_text: str,
    chain_text: str | None,
    key_source: str = "ssl.keystore.key",
    chain_source: str = "ssl.keystore.certificate.chain",
) -> KeyStore:
    """Read a key store from PEM texts.

    Without `chain_text` the certificates stand beside the key. The sources name the texts in messages. Raises
    `TlsConfigError`.
    """
    if "Proc-Type: 4,ENCRYPTED" in key_text:
        raise TlsConfigError(f"{key_source}: the key is not in PKCS #8; convert it with `openssl pkcs8 -topk8`")
    keys = list(_blocks(key_text, key_source, lambda label: label.endswith("PRIVATE KEY")))
    if len(keys) != 1:
        raise TlsConfigError(f"{key_source}: found {len(keys)} private keys in the PEM data, expected one")
    return KeyStore(_pem(*keys[0]), pem_certificates(chain_text or key_text, chain_source))


def read_trust_store(location: str, kind: str, password: str | None) -> tuple[bytes, ...]:
    """The trusted certificates in DER. Raises `TlsConfigError`."""
    data = _read("ssl.truststore", location, kind)
    if kind == "PEM":
        source = f"ssl.truststore.location: {location}"
        return pem_certificates(_text(source, data), source)
    try:
        trusted = (
            JksStore(data, password).trusted if data[:4] == JKS_MAGIC else _pkcs12_trusted(location, data, password)
        )
    except ValueError as error:
        raise TlsConfigError(f"ssl.truststore.location: {location} cannot be read: {error}") from None
    if not trusted:
        raise TlsConfigError(f"ssl.truststore.location: {location} holds no trusted certificate")
    return tuple(trusted)


def pem_certificates(text: str, source: str = "ssl.truststore.certificates") -> tuple[bytes, ...]:
    """All certificates of a text in PEM, in DER. Raises `TlsConfigError`, which begins with `source`."""
    found = []
    for label, der in _blocks(text, source, lambda label: label in _CERTIFICATE_LABELS or label in _CONVERSIONS):
        if label in _CONVERSIONS:
            raise TlsConfigError(f"{source}: a {label} block cannot be read; convert it with `{_CONVERSIONS[label]}`")
        found.append(der)
    if not found:
        raise TlsConfigError(f"{source}: no certificate found in the PEM data")
    return tuple(found)


def certificates_pem(certificates: Iterable[bytes]) -> bytes:
    """Certificates in DER as the PEM that OpenSSL reads whole."""
    return b"".join(_pem("CERTIFICATE", each) for each in certificates)


def _read(store: str, location: str, kind: str) -> bytes:
    """The content of a file that is of this kind. `store` is the prefix of its keys."""
    try:
        data = read_small(location, MAX_BYTES)
    except OSError as error:
        raise TlsConfigError(f"{store}.location: {location} cannot be read: {error.strerror}") from None
    if problem := _wrong_kind(data, kind, f"{store}.type"):
        raise TlsConfigError(f"{store}.location: {location} {problem}")
    return data


def _wrong_kind(data: bytes, kind: str, key: str) -> str | None:
    if data.startswith(JKS_MAGIC):
        found = "JKS"
    elif _PKCS12.match(data):
        found = "PKCS12"
    elif data.startswith(_JCEKS_MAGIC):
        return "is a JCEKS store; convert it with `keytool -importkeystore -deststoretype PKCS12`"
    elif b"-BEGIN" in data.replace(b"\0", b""):  # also in UTF-16
        found = "PEM"
    elif _DER.match(data):
        return f"is in DER; convert it with `openssl x509 -inform DER` or `openssl pkey -inform DER`, and set {key}=PEM"
    else:
        return "is not a PEM, PKCS12 or JKS file" if data.strip() else "is empty"
    return None if (found == "PEM") == (kind == "PEM") else f"is a {found} file, not {kind}; set {key}={found}"


def _text(source: str, data: bytes) -> str:
    try:
        return decode(data, PEM)
    except TextError as error:
        raise TlsConfigError(f"{source}: {error}") from None


def _blocks(text: str, source: str, is_wanted: Callable[[str], bool]) -> Iterator[tuple[str, bytes]]:
    """The label and content of each wanted block, also on one line, as properties files may hold it. One that is
    damaged is an error, unless its lines are commented out."""
    for block in _BLOCK.finditer(text):
        label, body, start = block["label"], block["body"], block.start()
        if not is_wanted(label) or (body is None and text[max(start - 16, 0) : start].rstrip("- \t").endswith("#")):
            continue
        try:
            der = base64.b64decode("".join((body or "").split()))
        except ValueError:
            der = b""
        if not der:
            line = text.count("\n", 0, start) + 1
            raise TlsConfigError(f"{source}: the {label} that begins in line {line} is cut off or is not valid base64")
        yield label, der


def _pem(label: str, der: bytes) -> bytes:
    text = base64.b64encode(der).decode()
    lines = "\n".join(text[at : at + _LINE] for at in range(0, len(text), _LINE))
    return f"-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n".encode()


def _pkcs12(data: bytes, password: str | None) -> tuple[bytes | None, list[bytes], list[bytes]]:
    """Key in PKCS 8, its chain, and all other certificates."""
    try:
        from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12
    except ImportError:
        raise JksError(needs_extra("a PKCS12 key store", "security")) from None
    store = pkcs12.load_pkcs12(data, None if password is None else password.encode())
    others = [each.certificate.public_bytes(Encoding.DER) for each in store.additional_certs]
    if store.key is None:
        own = [] if store.cert is None else [store.cert.certificate.public_bytes(Encoding.DER)]
        return None, [], own + others
    key = store.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    chain = [] if store.cert is None else [store.cert.certificate]
    by_subject = {each.certificate.subject: each.certificate for each in store.additional_certs}
    while chain and chain[-1].issuer != chain[-1].subject and chain[-1].issuer in by_subject:
        chain.append(by_subject.pop(chain[-1].issuer))
    return key, [each.public_bytes(Encoding.DER) for each in chain], others


def _pkcs12_trusted(location: str, data: bytes, password: str | None) -> list[bytes]:
    key, chain, others = _pkcs12(data, password)
    from odradek.network.tls.pkcs12 import trusted_by_java  # needs cryptography

    trusted = trusted_by_java(data, password)
    if key is None:
        if trusted == [] and others:
            logger.warning("%s marks no certificate as trusted: all are trusted, but Kafka would trust none", location)
        return trusted or others
    if trusted is None and others:
        raise ValueError(
            "it holds a key and uses legacy encryption, so its trusted certificates cannot be distinguished from the "
            "key's issuers; convert it with `keytool -importkeystore` of Java 17 or newer, or use a separate trust "
            "store"
        )
    return list(dict.fromkeys(chain[:1] + (trusted or [])))


class JksError(ValueError):
    """A store that cannot be read; the text says why."""


class JksStore:
    """The entries of a JKS store: its first private key with the chain, and the trusted certificates.

    The format is small and has been frozen since 1998. The one library for it, pyjks, has had no release for years and
    brings three others.
    """

    def __init__(self, data: bytes, password: str | None) -> None:
        """Parse a JKS store. Without `password` its integrity is not checked, as in Java. Raises `JksError`."""
        self._data = data
        self._at = 0
        self._key: bytes | None = None
        self.chain: list[bytes] = []
        self.trusted: list[bytes] = []
        if data[:4] != JKS_MAGIC or len(data) < 12 + _JKS_DIGEST:
            raise JksError("not a JKS key store")
        if password is not None:
            expected = hashlib.sha1(_bytes(password) + _JKS_WHITENER + data[:-_JKS_DIGEST]).digest()
            if not hmac.compare_digest(expected, data[-_JKS_DIGEST:]):
                raise JksError("Keystore was tampered with, or password was incorrect")
        self._at = 4
        version = self._number(4)
        if version not in (1, 2):
            raise JksError(f"JKS version {version} is not supported, only 1 and 2")
        for _ in range(self._number(4)):
            self._entry(version)
        if password is not None and self._at != len(data) - _JKS_DIGEST:
            raise JksError("the entries of the key store do not end at its checksum")

    def private_key(self, password: str | None) -> bytes | None:
        """The private key in PKCS 8, or None if the store has none. Raises `JksError` for the wrong password."""
        return None if self._key is None else _uncover(self._key, password)

    def _entry(self, version: int) -> None:
        kind = self._number(4)
        self._take(self._number(2))  # alias
        self._take(8)  # when it was made
        if kind == _JKS_CERTIFICATE:
            self.trusted.append(self._certificate(version))
        elif kind == _JKS_KEY:
            protected = self._take(self._number(4))
            chain = [self._certificate(version) for _ in range(self._number(4))]
            self.trusted += chain[:1]  # Java trusts a key's own certificate, but not its issuers
            if self._key is None:
                self._key, self.chain = protected, chain
        else:
            raise JksError(f"unknown key store entry type {kind}")

    def _certificate(self, version: int) -> bytes:
        if version > 1:
            self._take(self._number(2))  # type
        return self._take(self._number(4))

    def _number(self, size: int) -> int:
        return int.from_bytes(self._take(size), "big")

    def _take(self, size: int) -> bytes:
        taken = self._data[self._at : self._at + size]
        if len(taken) != size:
            raise JksError("the key store is truncated")
        self._at += size
        return taken


def _bytes(password: str) -> bytes:
    return password.encode("utf-16-be")


def _uncover(protected: bytes, password: str | None) -> bytes:
    """The key under Sun's own protection: a stream of SHA-1 digests, and a digest at the end to know it by."""
    if password is None:
        raise JksError("a key in a JKS key store needs its password")
    try:
        (outer,) = elements(protected)
        covered = list(elements(outer.content))[1].content
    except (CertificateError, IndexError, ValueError):
        raise JksError("a key entry is damaged") from None
    secret = _bytes(password)
    digest, covered, check = covered[:_JKS_DIGEST], covered[_JKS_DIGEST:-_JKS_DIGEST], covered[-_JKS_DIGEST:]
    key = bytearray()
    for at in range(0, len(covered), _JKS_DIGEST):
        digest = hashlib.sha1(secret + digest).digest()
        key += bytes(left ^ right for left, right in zip(covered[at : at + _JKS_DIGEST], digest, strict=False))
    if not hmac.compare_digest(hashlib.sha1(secret + key).digest(), check):
        raise JksError("Cannot recover key: the password of the key is wrong")
    return bytes(key)
