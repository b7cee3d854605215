"""Translates the security settings of a librdkafka configuration (kcat, confluent-kafka) to the Java client's keys."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.config_providers import ParseProperties
from odradek.network.inputs.text_files import PEM, TextError, read_text
from odradek.network.oauth.keys import HANDLER
from odradek.network.sasl.jaas import format_module, parse_single

_PEM = {
    "ssl.ca": "ssl.truststore.certificates",
    "ssl.certificate": "ssl.keystore.certificate.chain",
    "ssl.key": "ssl.keystore.key",
}
"""Each is given as `.location` or as `.pem`."""
_LOGIN_OPTIONS = {
    "sasl.username": "username",
    "sasl.password": "password",
    "sasl.oauthbearer.client.id": "clientId",
    "sasl.oauthbearer.client.secret": "clientSecret",
    "sasl.oauthbearer.scope": "scope",
}
_TRANSLATED = frozenset(
    {"sasl.mechanisms", "sasl.oauthbearer.method", *_LOGIN_OPTIONS}
    | {f"{name}.{form}" for name in _PEM for form in ("location", "pem")}
)
_OIDC_HANDLER = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler"
_IDENTIFICATION = "ssl.endpoint.identification.algorithm"

SECURITY_KEYS = _TRANSLATED | {"ssl.crl.location", "enable.ssl.certificate.verification"}
"""The keys that `with_java_keys` understands."""


def parse_client_file(text: str, parse_properties: ParseProperties) -> Mapping[str, str]:
    """Parse a client file in either format: Java properties or librdkafka's.

    A librdkafka file has plain `key=value` lines: a backslash in it is no escape.
    """
    pairs = (line.strip().partition("=") for line in text.split("\n"))
    plain = {name.strip(): value for name, equals, value in pairs if equals and not name.startswith("#")}
    is_java = "sasl.jaas.config" in plain or _TRANSLATED.isdisjoint(plain)
    return parse_properties(text) if is_java else plain


def overlay(base: Mapping[str, str], overrides: Mapping[str, str]) -> dict[str, str]:
    """`overrides` on top of `base`, even where one uses Java's keys and the other librdkafka's. Raises ValueError."""
    kept = dict(base)
    for name, key in _PEM.items():
        if f"{name}.location" in overrides or f"{name}.pem" in overrides:
            store = ".".join(key.split(".")[:2])
            for each in (f"{name}.location", f"{name}.pem", key, f"{store}.location", f"{store}.type"):
                kept.pop(each, None)
    if "sasl.jaas.config" in kept and not overrides.keys().isdisjoint(_LOGIN_OPTIONS):
        options = parse_single(kept.pop("sasl.jaas.config")).options
        kept |= {key: options[option] for key, option in _LOGIN_OPTIONS.items() if option in options}
    return {**kept, **overrides}


def with_java_keys(properties: Mapping[str, str]) -> dict[str, str]:
    """Replaces librdkafka keys with their Java equivalents, unless those are set. Raises ValueError."""
    properties = {name: value.strip() for name, value in properties.items()}
    if properties.get("ssl.crl.location"):
        raise ValueError("ssl.crl.location: certificate revocation lists are not supported")
    if properties.get("enable.ssl.certificate.verification", "").lower() == "false":
        raise ValueError("enable.ssl.certificate.verification=false is not supported; set ssl.ca.location instead")
    java = {name: value for name, value in properties.items() if name not in _TRANSLATED}
    result = {**_stores(properties), **_login(properties), **java}
    if result.get(_IDENTIFICATION, "").lower() == "none":
        result[_IDENTIFICATION] = ""
    return result


def _stores(properties: Mapping[str, str]) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, key in _PEM.items():
        store = ".".join(key.split(".")[:2])
        location, text = properties.get(f"{name}.location"), properties.get(f"{name}.pem")
        if f"{store}.location" in properties or location == "probe" or not (location or text):
            continue
        try:
            found |= {key: text or read_text(str(location), PEM), f"{store}.type": "PEM"}
        except OSError as error:
            raise ValueError(f"{name}.location: {location} cannot be read: {error.strerror}") from None
        except TextError as error:
            raise ValueError(f"{name}.location: {location} is not a PEM file: {error}") from None
    return found


def _login(properties: Mapping[str, str]) -> dict[str, str]:
    mechanism = properties.get("sasl.mechanism") or properties.get("sasl.mechanisms")
    if mechanism is None:
        return {}
    found = {"sasl.mechanism": mechanism}
    options = {option: properties[key] for key, option in _LOGIN_OPTIONS.items() if key in properties}
    if options and mechanism in LOGIN_MODULES:
        found["sasl.jaas.config"] = format_module(LOGIN_MODULES[mechanism], options)
    if properties.get("sasl.oauthbearer.method", "").lower() == "oidc":
        found[HANDLER] = _OIDC_HANDLER
    return found
