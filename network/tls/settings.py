"""The `ssl.` keys of one listener or one client, and the contexts of OpenSSL that come of them.

A context is never changed: new files or values make a new one, and connections go on with the one they began with.
"""

from __future__ import annotations

import contextlib
import os
import ssl
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from odradek.network.sasl.java_options import java_property
from odradek.network.tls.certificates import alternative_names, distinguished_name, subject
from odradek.network.tls.stores import (
    TYPES,
    KeyStore,
    TlsConfigError,
    pem_certificates,
    pem_key_store,
    read_key_store,
    read_trust_store,
)
from odradek.platform import IS_WINDOWS
from odradek.platform.files import temporary_directory

_VERSIONS: Final = {
    "TLSv1": ssl.TLSVersion.TLSv1,
    "TLSv1.1": ssl.TLSVersion.TLSv1_1,
    "TLSv1.2": ssl.TLSVersion.TLSv1_2,
    "TLSv1.3": ssl.TLSVersion.TLSv1_3,
}
_CIPHERS_1_3: Final = ("TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256", "TLS_AES_128_GCM_SHA256")

_KEY_EXCHANGES: Final = {
    "RSA": "",
    "ECDHE_RSA": "ECDHE-RSA-",
    "ECDHE_ECDSA": "ECDHE-ECDSA-",
    "DHE_RSA": "DHE-RSA-",
    "DHE_DSS": "DHE-DSS-",
}
_CIPHERS: Final = {
    "AES_128_GCM": "AES128-GCM",
    "AES_256_GCM": "AES256-GCM",
    "AES_128_CBC": "AES128",
    "AES_256_CBC": "AES256",
    "CHACHA20_POLY1305": "CHACHA20-POLY1305",
}

_CLIENT_AUTH: Final = {"none": ssl.CERT_NONE, "requested": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}
_JAVA_TRUST_STORE: Final = "javax.net.ssl.trustStore"

STORE_KEYS: Final = (
    "ssl.keystore.type",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.truststore.type",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
)
KEYS: Final = (*STORE_KEYS, "ssl.client.auth", "ssl.enabled.protocols", "ssl.protocol", "ssl.cipher.suites",
               "ssl.endpoint.identification.algorithm")  # fmt: skip
_DEFAULTS: Final = {
    "ssl.keystore.type": "JKS",
    "ssl.truststore.type": "JKS",
    "ssl.client.auth": "none",
    "ssl.enabled.protocols": "TLSv1.2,TLSv1.3",
    "ssl.endpoint.identification.algorithm": "https",
}

_MISMATCHES = ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED")
"""OpenSSL's reasons for a key that is not the first certificate's: of the same type, or of another."""


@dataclass(frozen=True)
class TlsSettings:
    """The values, the stores that they name, and how the files looked when they were read."""

    values: dict[str, Any] = field(repr=False)  # passwords among them
    keys: KeyStore | None
    trusted: tuple[bytes, ...] | None
    """None: what the system trusts."""
    files: tuple[tuple[str, int, int, int], ...]

    def server_context(self, client_auth: str) -> ssl.SSLContext:
        """Make a server's TLS context. `client_auth` is none, requested or required. Raises `TlsConfigError`."""
        if self.keys is None:
            raise TlsConfigError(
                "SSL key store is not specified: a listener needs ssl.keystore.location or ssl.keystore.key"
            )
        context = self._context(ssl.PROTOCOL_TLS_SERVER)
        context.options |= ssl.OP_NO_RENEGOTIATION
        context.verify_mode = _CLIENT_AUTH[client_auth]
        return context

    def client_context(self) -> ssl.SSLContext:
        """Make a client's TLS context. Raises `TlsConfigError`."""
        context = self._context(ssl.PROTOCOL_TLS_CLIENT)
        algorithm = self.values["ssl.endpoint.identification.algorithm"] or ""
        if algorithm.lower() not in ("https", ""):
            raise TlsConfigError(f"ssl.endpoint.identification.algorithm must be https or empty, not {algorithm}")
        context.check_hostname = bool(algorithm)
        return context

    def _context(self, protocol: int) -> ssl.SSLContext:
        context = ssl.SSLContext(protocol)
        _set_protocols(context, self.values["ssl.enabled.protocols"])
        _set_ciphers(context, self.values["ssl.cipher.suites"])
        # As in Java, whatever is in the trust store is trusted, though another certificate signed it.
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        try:
            if self.trusted is None:
                context.load_default_certs()
            else:
                context.load_verify_locations(cadata=b"".join(dict.fromkeys(self.trusted)))
        except ssl.SSLError as error:
            raise TlsConfigError(f"ssl.truststore: {error.reason or error}") from None
        if self.keys is not None:
            try:
                load_keys(context, self.keys, self.values["ssl.key.password"] or "")
            except (ssl.SSLError, ValueError) as error:
                reason = getattr(error, "reason", None) or "check ssl.key.password"
                raise TlsConfigError(f"ssl.keystore: the key cannot be used: {reason}") from None
        return context


def load_keys(context: ssl.SSLContext, keys: KeyStore, password: str = "") -> None:
    """Load a private key and its chain into the context.

    Raises `ssl.SSLError`, whose `reason` explains a key that does not fit. OpenSSL never prompts for a password.
    """
    try:
        _load(context, keys, password)
    except ssl.SSLError as error:
        if error.reason in _MISMATCHES:
            error.reason = f"{_mismatch(keys, password)} ({error.reason})"
        raise


def _load(context: ssl.SSLContext, keys: KeyStore, password: str) -> None:
    with _as_file(keys.pem) as path:
        context.load_cert_chain(path, password=password)


def _mismatch(keys: KeyStore, password: str) -> str:
    for number, certificate in enumerate(keys.chain[1:], 2):
        with contextlib.suppress(ssl.SSLError):
            _load(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), KeyStore(keys.key, (certificate,)), password)
            return (
                f"the chain begins with {distinguished_name(subject(keys.chain[0]))}, but the key belongs to its "
                f"certificate number {number}; put that one first, and each issuer after what it has signed"
            )
    return "the key belongs to none of the certificates; one of the two may be from before a renewal"


def read_settings(value: Callable[[str], Any]) -> TlsSettings:
    """Read the `ssl.` keys and the stores that they name.

    `value` gives the value of a key, typed or as text, or None. Raises `TlsConfigError`.
    """
    values = {key: _or_default(key, value(key)) for key in KEYS}
    for key in ("ssl.keystore.type", "ssl.truststore.type"):
        values[key] = str(values[key]).upper()
        if values[key] not in TYPES:
            raise TlsConfigError(f"{key} must be one of {', '.join(TYPES)}, not {values[key]}")
    files = tuple(_look(values[key]) for key in ("ssl.keystore.location", "ssl.truststore.location") if values[key])
    return TlsSettings(values, _key_store(values), _trust_store(values), files)


def is_current(settings: TlsSettings, value: Callable[[str], Any]) -> bool:
    """Whether neither values nor files have changed since the settings were read."""
    now = {key: _or_default(key, value(key)) for key in KEYS}
    for key in ("ssl.keystore.type", "ssl.truststore.type"):
        now[key] = str(now[key]).upper()
    return now == settings.values and all(_look(each[0]) == each for each in settings.files)


def check_replaceable(
    old: KeyStore | None, new: KeyStore | None, *, allow_dn_changes: bool, allow_san_changes: bool
) -> None:
    """Raise `TlsConfigError` unless the new certificate may replace the old one in a running broker.

    It must have the same subject and name at least the same hosts, unless such changes are allowed.
    """
    if old is None or new is None:
        return
    before, after = old.chain[0], new.chain[0]
    if not allow_dn_changes and subject(before) != subject(after):
        names = (distinguished_name(subject(before)), distinguished_name(subject(after)))
        raise TlsConfigError("Keystore DistinguishedName does not match: existing={}, new={}".format(*names))
    if not allow_san_changes and not alternative_names(before) <= alternative_names(after):
        raise TlsConfigError(
            "Keystore SubjectAltNames do not match: the new certificate lacks names that the current one has"
        )


def _or_default(key: str, given: Any) -> Any:
    default = _DEFAULTS.get(key)
    if key in ("ssl.enabled.protocols", "ssl.cipher.suites"):
        items = given if isinstance(given, list) else [each.strip() for each in (given or "").split(",")]
        items = [each for each in items if each]
        return items or (default.split(",") if default else [])
    return default if given is None else given


def _look(location: str) -> tuple[str, int, int, int]:
    try:
        status = os.stat(location)
    except OSError:
        return location, 0, 0, 0
    return location, status.st_mtime_ns, status.st_size, status.st_ino


def _key_store(values: dict[str, Any]) -> KeyStore | None:
    location, key = values["ssl.keystore.location"], values["ssl.keystore.key"]
    chain, kind, password = values["ssl.keystore.certificate.chain"], values["ssl.keystore.type"], None
    password = values["ssl.keystore.password"]
    if key is not None or chain is not None:
        if kind != "PEM":
            raise TlsConfigError(f"ssl.keystore.key needs ssl.keystore.type PEM, not {kind}")
        if location is not None:
            raise TlsConfigError("Both SSL key store location and separate private key are specified.")
        if key is None or chain is None:
            raise TlsConfigError("ssl.keystore.key and ssl.keystore.certificate.chain must be set together")
        if password is not None:
            raise TlsConfigError("SSL key store password cannot be specified with PEM format, only key password may be")
        return pem_key_store(key, chain)
    if location is None:
        return None
    keys = read_key_store(location, kind, password, values["ssl.key.password"])  # first: it tells a wrong type
    if kind == "PEM" and password is not None:
        raise TlsConfigError("SSL key store password cannot be specified with PEM format, only key password may be")
    return keys


def _trust_store(values: dict[str, Any]) -> tuple[bytes, ...] | None:
    location, text = values["ssl.truststore.location"], values["ssl.truststore.certificates"]
    kind, password = values["ssl.truststore.type"], values["ssl.truststore.password"]
    if text is not None:
        if kind != "PEM":
            raise TlsConfigError(f"ssl.truststore.certificates needs ssl.truststore.type PEM, not {kind}")
        if location is not None:
            raise TlsConfigError("Both SSL trust store location and separate trust certificates are specified.")
        return pem_certificates(text)
    if location is None:
        return _default_trust_store()
    trusted = read_trust_store(location, kind, password)  # first: it tells a wrong type
    if kind == "PEM" and password is not None:
        raise TlsConfigError("SSL trust store password cannot be specified for PEM format.")
    return trusted


def _default_trust_store() -> tuple[bytes, ...] | None:
    """The certificates of the trust store that replaces the system's in Java, if a system property names one."""
    try:
        location = java_property(os.environ, _JAVA_TRUST_STORE)
        password = java_property(os.environ, f"{_JAVA_TRUST_STORE}Password")
        return read_trust_store(location, "JKS", password) if location else None
    except ValueError as error:
        text = str(error).replace("ssl.truststore.location", f"-D{_JAVA_TRUST_STORE}")
        raise TlsConfigError(text.replace(" set ssl.", " name it in ssl.truststore.location, and set ssl.")) from None


def _set_protocols(context: ssl.SSLContext, names: list[str]) -> None:
    unknown = [name for name in names if name not in _VERSIONS]
    if unknown or not names:
        raise TlsConfigError(
            f"ssl.enabled.protocols: unsupported version {', '.join(unknown)}; supported versions: "
            f"{', '.join(_VERSIONS)}"
        )
    order = list(_VERSIONS)
    places = sorted({order.index(name) for name in names})
    if places[-1] - places[0] != len(places) - 1:
        raise TlsConfigError("ssl.enabled.protocols must not leave out a version between two others")
    context.minimum_version = _VERSIONS[order[places[0]]]
    context.maximum_version = _VERSIONS[order[places[-1]]]


def _set_ciphers(context: ssl.SSLContext, names: list[str]) -> None:
    """Restrict the context to the named cipher suites, and to the TLS versions that they serve.

    Python's `ssl` before 3.15 chooses suites up to TLS 1.2 only; those of 1.3 are what OpenSSL's own configuration
    offers, or the version is not.
    """
    if not names:
        return
    newest = [name for name in names if name in _CIPHERS_1_3]
    older = [name for name in names if name not in _CIPHERS_1_3]
    serves_1_3 = context.maximum_version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.MAXIMUM_SUPPORTED)
    if newest and serves_1_3:
        _set_newest(context, newest)
    if serves_1_3 and not newest:
        if context.minimum_version == ssl.TLSVersion.TLSv1_3:
            raise TlsConfigError(
                "ssl.cipher.suites lists no TLSv1.3 suite, but ssl.enabled.protocols enables only TLSv1.3"
            )
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    if not older:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        return
    try:
        context.set_ciphers(":".join(openssl_name(name) for name in older))
    except ssl.SSLError:
        raise TlsConfigError(f"ssl.cipher.suites: OpenSSL supports none of {', '.join(older)}") from None


def openssl_name(name: str) -> str:
    """OpenSSL's name of a suite of TLS 1.2 or older; a name that is not Java's comes back as it is."""
    _, _, rest = name.partition("_")
    exchange, joined, suite = rest.partition("_WITH_")
    cipher, _, digest = suite.rpartition("_")
    if not joined or exchange not in _KEY_EXCHANGES or cipher not in _CIPHERS:
        return name
    tail = "" if cipher == "CHACHA20_POLY1305" else f"-{digest}"
    return f"{_KEY_EXCHANGES[exchange]}{_CIPHERS[cipher]}{tail}"


def _set_newest(context: ssl.SSLContext, names: list[str]) -> None:
    offered = [each["name"] for each in context.get_ciphers() if each["name"] in _CIPHERS_1_3]
    if set(names) == set(offered):
        return
    choose = getattr(context, "set_ciphersuites", None)
    if choose is None:
        raise TlsConfigError(
            f"ssl.cipher.suites: the TLS 1.3 suites {', '.join(offered)} can only be enabled together; list all of "
            "them, remove TLSv1.3 from ssl.enabled.protocols, or restrict Ciphersuites in the file named by "
            "OPENSSL_CONF"
        )
    choose(":".join(names))


@contextlib.contextmanager
def _as_file(data: bytes) -> Iterator[str]:
    """A path to read `data` at: OpenSSL is told of keys by files only. On Linux it never reaches a disk."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("key")
        try:
            os.write(descriptor, data)
            yield f"/proc/self/fd/{descriptor}"
        finally:
            os.close(descriptor)
        return
    if IS_WINDOWS:  # nobody else can open a `NamedTemporaryFile` there
        with temporary_directory("odradek-") as folder:
            with open(path := os.path.join(folder, "key.pem"), "wb") as key:
                key.write(data)
            yield path
        return
    with tempfile.NamedTemporaryFile() as file:
        file.write(data)
        file.flush()
        yield file.name
