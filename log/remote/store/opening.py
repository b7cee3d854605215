"""From the settings `odradek.remote.store` and `odradek.remote.store.<option>` to a store.

Messages quote neither the URL nor an option's value: either may hold a secret by mistake.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from pathlib import PurePosixPath
from urllib.parse import SplitResult, unquote, urlsplit

from odradek.log.remote.store.folder import FolderStore
from odradek.log.remote.store.interface import Store, is_name
from odradek.log.remote.store.s3 import Keys, S3Store
from odradek.platform import IS_WINDOWS
from odradek.timer.clock import SystemClock

SETTING = "odradek.remote.store"
SECRET_OPTIONS = ("access.key.id", "secret.access.key", "session.token")
OPTIONS = ("endpoint", "region", *SECRET_OPTIONS, "instance.role", "request.timeout.ms")
DEFAULT_TIMEOUT_MS = 30_000
PATIENCE_MS = 60_000
"""With a busy store, for commands and Spark. Unlike a broker's task, they are not repeated by themselves."""
_MAX_TIMEOUT_MS = 2**31 - 1
_FORMS = f"{SETTING} must be s3://BUCKET, s3://BUCKET/PREFIX or file:///PATH"


def open_store(
    url: str, options: Mapping[str, str], *, reread: Callable[[], Mapping[str, str]] | None = None, patience_ms: int = 0
) -> Store:
    """The store at `url`, without any request. An empty option counts as not set. Raises `ValueError`.

    `reread` resolves the settings' placeholders again, and returns them by full name. See `S3Store` for `patience_ms`.
    """
    if unknown := sorted(options.keys() - OPTIONS):
        # In a line without its `=`, the value is part of the name.
        name = next((f"{each}..." for each in SECRET_OPTIONS if unknown[0].startswith(each)), unknown[0])
        raise ValueError(f"{SETTING}.{name} is not a setting; the options are {', '.join(OPTIONS)}")
    given = _given(options)
    parts = _split(url.strip(), SETTING)
    timeout = given.pop("request.timeout.ms", str(DEFAULT_TIMEOUT_MS))
    if not re.fullmatch(r"[0-9]{1,10}", timeout) or not 1 <= int(timeout) <= _MAX_TIMEOUT_MS:
        raise ValueError(f"{SETTING}.request.timeout.ms must be a number from 1 to {_MAX_TIMEOUT_MS}")
    role = given.pop("instance.role", "false").lower()
    if role not in ("true", "false"):
        raise ValueError(f"{SETTING}.instance.role must be true or false")
    if parts.scheme == "s3":
        renew = None if reread is None else lambda: _keys(_given(options_in(reread())), has_role=False)
        return _bucket(parts, given, role == "true", int(timeout), renew, patience_ms)
    path = unquote(parts.path)
    if parts.scheme != "file" or parts.netloc not in ("", "localhost") or not path.startswith("/") or "\0" in path:
        raise ValueError(_FORMS)
    if given or role == "true":
        raise ValueError(f"{SETTING}.{min(given, default='instance.role')} applies only to an s3:// store")
    return FolderStore(path[1:] if IS_WINDOWS and path[2:3] == ":" else path, SystemClock(), int(timeout))


def options_in(settings: Mapping[str, str]) -> dict[str, str]:
    """The store's options among settings with full names."""
    return {name.removeprefix(f"{SETTING}."): text for name, text in settings.items() if name.startswith(f"{SETTING}.")}


def _given(options: Mapping[str, str]) -> dict[str, str]:
    return {name: value.strip() for name, value in options.items() if value.strip()}


def location_of(url: str) -> tuple[str, str, PurePosixPath]:
    """Normalize a store's URL, so that all spellings which `open_store` accepts are equal.

    Symbolic links and `..` are not resolved.
    """
    parts = _split(url.strip(), SETTING)
    return parts.scheme, "" if parts.scheme == "file" else parts.netloc, PurePosixPath(unquote(parts.path).lstrip("/"))


def _split(url: str, setting: str) -> SplitResult:
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError:
        parts = None
    if parts is None:
        raise ValueError(f"{setting} is not a valid URL")
    if "@" in parts.netloc or "?" in url or "#" in url:
        raise ValueError(f"{setting} must not have a user, a password, a query or a fragment")
    return parts


def _bucket(
    parts: SplitResult,
    given: Mapping[str, str],
    has_role: bool,
    timeout_ms: int,
    reread: Callable[[], Keys | None] | None,
    patience_ms: int,
) -> Store:
    prefix = parts.path.removeprefix("/").removesuffix("/")
    if not is_name(parts.netloc) or (prefix and not all(map(is_name, prefix.split("/")))):
        raise ValueError(f"{_FORMS}; the names in a bucket and a prefix consist of letters, digits and . _ - + =")
    if "region" not in given and "endpoint" not in given:
        raise ValueError(f"an s3:// store needs {SETTING}.region for Amazon S3, or {SETTING}.endpoint")
    region = given.get("region", "us-east-1")
    if not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", region):
        raise ValueError(f"{SETTING}.region must be a name such as eu-west-1")
    amazon = f"https://s3.{region}.amazonaws.com{'.cn' if region.startswith('cn-') else ''}"
    server = _split(given.get("endpoint", amazon), f"{SETTING}.endpoint")
    is_plain = re.fullmatch(r"([\w.-]+|\[[0-9a-fA-F:.]+\])(:\d+)?(/[\w./~-]*)?", server.netloc + server.path, re.ASCII)
    if server.scheme not in ("http", "https") or not is_plain:
        raise ValueError(f"{SETTING}.endpoint must be http://HOST[:PORT] or https://HOST[:PORT]")
    keys = _keys(given, has_role)
    return S3Store(
        parts.netloc,
        prefix,
        endpoint=server.geturl(),
        region=region,
        keys=keys,
        timeout_ms=timeout_ms,
        clock=SystemClock(),
        reread=reread,
        patience_ms=patience_ms,
    )


def _keys(given: Mapping[str, str], has_role: bool) -> Keys | None:
    secrets = [name for name in SECRET_OPTIONS if name in given]
    if has_role:
        if secrets:
            raise ValueError(f"{SETTING}.instance.role=true and {SETTING}.{secrets[0]} exclude each other")
        return None
    if "access.key.id" not in given or "secret.access.key" not in given:
        raise ValueError(
            f"an s3:// store needs {SETTING}.access.key.id and {SETTING}.secret.access.key, or "
            f"{SETTING}.instance.role=true; keys are not taken from the environment"
        )
    for name in secrets:
        if not given[name].isascii() or not given[name].isprintable():  # obstore panics on such a header
            raise ValueError(f"{SETTING}.{name} must consist of printable ASCII characters")
    return Keys(given["access.key.id"], given["secret.access.key"], given.get("session.token"))
