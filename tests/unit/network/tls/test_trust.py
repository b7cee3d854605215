"""Which certificates of a store are trusted."""

import os

import pytest
from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)

from odradek.network.tls.settings import read_settings
from odradek.network.tls.stores import TlsConfigError, read_key_store, read_trust_store
from tests.support.certificates import PASSWORD, Authority

AUTHORITY, UNRELATED = Authority(), Authority("Unrelated")
OWN = AUTHORITY.issue()
MODERN = BestAvailableEncryption(PASSWORD.encode())
LEGACY = (
    PrivateFormat.PKCS12.encryption_builder()
    .key_cert_algorithm(pkcs12.PBES.PBESv1SHA1And3KeyTripleDESCBC)
    .hmac_hash(SHA1())
    .build(PASSWORD.encode())
)


def der(*holders):
    return tuple(each.certificate.public_bytes(Encoding.DER) for each in holders)


def store(tmp_path, identity, others, encryption):
    key, certificate = (identity.key, identity.certificate) if identity else (None, None)
    others = [each.certificate for each in others]
    (tmp_path / "store").write_bytes(pkcs12.serialize_key_and_certificates(b"a", key, certificate, others, encryption))
    return str(tmp_path / "store"), "PKCS12", None if isinstance(encryption, NoEncryption) else PASSWORD


@pytest.mark.parametrize("encryption", [MODERN, NoEncryption()], ids=["AES", "none"])
def test_certificates_beside_a_key_are_not_trusted(tmp_path, encryption):
    given = store(tmp_path, OWN, [UNRELATED, AUTHORITY], encryption)
    assert read_trust_store(*given) == der(OWN)
    assert read_key_store(*given, None).chain == der(OWN, AUTHORITY)


@pytest.mark.parametrize("encryption", [MODERN, LEGACY], ids=["AES", "3DES"])
def test_a_store_without_a_key_is_trusted_whole(tmp_path, encryption):
    assert set(read_trust_store(*store(tmp_path, None, [UNRELATED, AUTHORITY], encryption))) == set(
        der(UNRELATED, AUTHORITY)
    )


def test_a_legacy_store_with_a_key_is_read_only_if_it_is_unambiguous(tmp_path):
    assert read_trust_store(*store(tmp_path, OWN, [], LEGACY)) == der(OWN)
    with pytest.raises(TlsConfigError, match="keytool -importkeystore"):
        read_trust_store(*store(tmp_path, OWN, [AUTHORITY], LEGACY))


def test_javas_default_trust_store_replaces_the_systems(tmp_path, monkeypatch):
    location = store(tmp_path, None, [AUTHORITY], MODERN)[0]
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={location} -Djavax.net.ssl.trustStorePassword=wrong")
    with pytest.raises(TlsConfigError, match=r"^-Djavax\.net\.ssl\.trustStore: .* cannot be read"):
        read_settings({}.get)
    monkeypatch.setenv("KAFKA_OPTS", os.environ["KAFKA_OPTS"].replace("wrong", PASSWORD))
    assert read_settings({}.get).trusted == der(AUTHORITY)
