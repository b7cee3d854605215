"""The schema registry of a client file, under the keys of Confluent's serializers and of kcat."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

from odradek.network.client.librdkafka_keys import with_java_keys
from odradek.network.sasl.jaas import parse_single

URL = "schema.registry.url"
_USER_INFO = ("basic.auth.user.info", "schema.registry.basic.auth.user.info")
_SOURCE = ("basic.auth.credentials.source", "schema.registry.basic.auth.credentials.source")
_AUTHORITY = "schema.registry.ssl.ca.location"
_STORE, _STORE_TYPE = "schema.registry.ssl.truststore.location", "schema.registry.ssl.truststore.type"
KEYS = frozenset({URL, *_USER_INFO, *_SOURCE, _AUTHORITY, _STORE, _STORE_TYPE})
_LOGIN_IN_URL = re.compile(r"(?<=://)([^/?#]*)@")
"""The errors of `urlsplit` would quote a password."""

Login = dict[str, Any]
"""Arguments of `open_registry`."""


def with_client_file(place: str | None, login: Login, settings: Mapping[str, str]) -> tuple[str | None, Login]:
    """The registry and its login, with what they lack taken from a client file. Raises ValueError.

    The file's login and authority are only for the URLs that the file has.
    """
    urls = [each.strip() for each in settings.get(URL, "").split(",") if each.strip()]
    own = [_LOGIN_IN_URL.sub("", each).rstrip("/") for each in urls]
    if not own or (place is not None and any(each.strip().rstrip("/") not in own for each in place.split(","))):
        return place, login
    if place is None and any("@" in each for each in own):
        raise ValueError(
            f"{URL} must be like https://USER:PASSWORD@HOST, with %2F, %3F, %23 and %2C for a slash, question mark, "
            f"hash and comma in the password; correct it, or give the login as {_USER_INFO[0]}"
        )
    login = login | {"ca": login.get("ca") or _authority(settings)}
    if not (login.get("user") and login.get("password")):
        user, password = _login(settings, {"".join(_LOGIN_IN_URL.findall(each)) for each in urls})
        if user is not None and login.get("user") in (None, user):
            login |= {"user": user, "password": password}
    return place or ",".join(own), login


def _first(settings: Mapping[str, str], keys: tuple[str, ...]) -> str:
    return next(filter(None, (settings.get(key, "").strip() for key in keys)), "")


def _login(settings: Mapping[str, str], in_urls: set[str]) -> tuple[str | None, str | None]:
    """The registry's user and password, from the settings or the URLs.

    Raises ValueError. No message repeats a value, which may be a password.
    """
    source, info = _first(settings, _SOURCE).upper(), _first(settings, _USER_INFO)
    if source not in ("", "URL", "USER_INFO", "SASL_INHERIT"):
        raise ValueError(f"{_SOURCE[0]} must be USER_INFO, URL or SASL_INHERIT")
    if source == "SASL_INHERIT":
        jaas = with_java_keys(settings).get("sasl.jaas.config")
        options = parse_single(jaas).options if jaas else {}
        if not options.keys() >= {"username", "password"}:
            raise ValueError(f"{_SOURCE[0]}=SASL_INHERIT needs a SASL user name and password")
        return options["username"], options["password"]
    if info and not (source == "URL" and any(in_urls)):
        user, colon, password = info.partition(":")
        if not colon:
            raise ValueError(f"{_USER_INFO[0]} must be USER:PASSWORD")
        return user, password
    if len(in_urls) > 1:
        raise ValueError(f"the URLs of {URL} have different logins; give one as {_USER_INFO[0]}")
    user, _, password = min(in_urls).partition(":")
    return (unquote(user), unquote(password)) if user else (None, None)


def _authority(settings: Mapping[str, str]) -> str | None:
    store = _first(settings, (_STORE,))
    if store and _first(settings, (_STORE_TYPE,)).upper() != "PEM" and not store.endswith((".pem", ".crt")):
        raise ValueError(f"{_STORE} must be a PEM file; give the authority's certificate with --registry-ca")
    return _first(settings, (_AUTHORITY,)) or store or None
