"""The Maven repositories that jars come from, and their logins. No message of this module contains a password.

A job tries `spark.jars.repositories`, and then `ODRADEK_MAVEN_REPOSITORY`, or else the mirror in Maven's
`settings.xml`, or else Maven Central. A password belongs in the variable, because other users can see `--conf`.
"""

from __future__ import annotations

import http.client
import os
import re
import ssl
import urllib.error
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit
from xml.etree import ElementTree

import click

from odradek.network.http_client import basic_credentials
from odradek.network.inputs.small_file import read_small
from odradek.network.inputs.text_files import MAX_BYTES, XML, decode

CENTRAL = "https://repo.maven.apache.org/maven2"
REPOSITORY_VARIABLE = "ODRADEK_MAVEN_REPOSITORY"
SPARK_REPOSITORIES = "spark.jars.repositories"
_CENTRAL_ID = "central"
_DECLARED_ENCODING = re.compile(rb"""(?i)\s*<\?xml[^>]*encoding=["'](?!utf)([\w-]+)""")
_TIMEOUT_S = 60


@dataclass(frozen=True)
class Repository:
    """A URL that may be printed, and the Authorization header for it."""

    url: str
    authorization: str | None = field(default=None, repr=False)

    @classmethod
    def parse(cls, text: str, origin: str) -> Repository:
        """Parse a URL that may contain a login. `origin` names its source. Raises click.ClickException."""
        url, authorization = _split_login(text.strip())
        if not re.fullmatch(r"(?i)https?://(\[[^]/]+\]|[^\s/:]+)(:\d+)?(/\S*)?|file:/.*", url):
            raise click.ClickException(f"{origin}: expected a URL such as https://USER:PASSWORD@HOST/PATH")
        return cls(url.rstrip("/"), authorization)

    def open(self, path: str) -> Any:
        """The response for a file. Raises OSError, ValueError and HTTPException, which only `reason` may show.

        `urllib` reads ``file:`` URLs and uses the proxy of the environment; urllib3 2.8 does neither.
        """
        request = urllib.request.Request(f"{self.url}/{path}")
        if self.authorization:
            request.add_unredirected_header("Authorization", self.authorization)
        return urllib.request.build_opener(_Redirects).open(request, timeout=_TIMEOUT_S)


class _RedirectError(OSError):
    pass


class _Redirects(urllib.request.HTTPRedirectHandler):
    """A login follows a redirect only to the same server, and no redirect leads from HTTPS to HTTP."""

    def redirect_request(self, req: Any, fp: Any, code: int, msg: str, headers: Any, newurl: str) -> Any:
        old, new = urlsplit(req.full_url), urlsplit(newurl)
        if new.scheme not in (old.scheme, "https"):
            fp.close()
            raise _RedirectError("it redirects to a less secure URL")
        url, authorization = _split_login(newurl) if "@" in new.netloc else (newurl, None)
        if (old.scheme, old.hostname, old.port) == (new.scheme, new.hostname, new.port):
            authorization = authorization or req.get_header("Authorization")
        request = super().redirect_request(req, fp, code, msg, headers, url)
        if request is not None and authorization:
            request.add_unredirected_header("Authorization", authorization)
        return request


def reason(error: BaseException) -> str:
    """Why a request failed, without text from the server, which may repeat the login."""
    if isinstance(error, urllib.error.HTTPError):
        return f"HTTP {error.code}" + ("; check the login" if error.code in (401, 403) else "")
    if isinstance(error, urllib.error.URLError) and isinstance(error.reason, BaseException):
        return reason(error.reason)
    if isinstance(error, _RedirectError | TimeoutError | ssl.SSLError):
        return str(error)
    if isinstance(error, http.client.HTTPException | ValueError):
        return f"the response is not valid ({type(error).__name__})"
    return getattr(error, "strerror", None) or "the connection failed"


def repositories(spark_setting: str) -> list[Repository]:
    """Return the repositories in the order in which they are tried: Spark's, then Central or what replaces it.

    Raises click.ClickException.
    """
    found = [Repository.parse(each, SPARK_REPOSITORIES) for each in _urls(spark_setting)]
    if variable := os.environ.get(REPOSITORY_VARIABLE):
        return [*found, Repository.parse(variable, REPOSITORY_VARIABLE)]
    return [*found, *_central()]


def without_logins(spark_setting: str) -> str:
    """The value of ``spark.jars.repositories`` as it may appear in a command line."""
    return ",".join(_split_login(each)[0] for each in _urls(spark_setting))


def _urls(spark_setting: str) -> list[str]:
    """Split Spark's setting into URLs.

    A comma separates URLs only before a scheme, since a password may contain one.
    """
    return [each for each in re.split(r"\s*,[\s,]*(?=[A-Za-z][A-Za-z0-9]*:/)", spark_setting.strip(", ")) if each]


def _split_login(url: str) -> tuple[str, str | None]:
    """Return a URL without its login, and the Authorization header for that login, if any.

    The login ends at the last ``@``. `urlsplit` would take a password with ``/`` or ``#`` for the host and path.
    """
    found = re.fullmatch(r"(?is)(?!file:)(\w+://)?(.*)@(.*)", url)
    if found is None:
        return url, None
    user, _, password = found[2].partition(":")
    return (found[1] or "") + found[3], basic_credentials(unquote(user), unquote(password))


def _central() -> list[Repository]:
    """Maven Central or its mirror in Maven's settings, where the user's take precedence; nothing if it is blocked."""
    files = [Path.home() / ".m2" / "settings.xml"]
    if home := os.environ.get("MAVEN_HOME") or os.environ.get("M2_HOME"):
        files.append(Path(home, "conf", "settings.xml"))
    settings = [(file, _read(file)) for file in files if os.path.exists(file)]
    mirrors = [(file, each) for file, root in settings for each in root.iterfind("{*}mirrors/{*}mirror")]
    exact = [(file, each) for file, each in mirrors if _text(each, "mirrorOf") == _CENTRAL_ID]
    matching = exact or [(file, each) for file, each in mirrors if _covers_central(_text(each, "mirrorOf"))]
    if not matching:
        return [Repository(CENTRAL)]
    file, mirror = matching[0]
    if _text(mirror, "blocked") == "true":
        return []
    name = _text(mirror, "id")
    found = Repository.parse(_text(mirror, "url"), f"{file}: the mirror {name}")
    for file, root in settings:
        for server in root.iterfind("{*}servers/{*}server"):
            if _text(server, "id") == name and _text(server, "username"):
                return [Repository(found.url, _login(server, f"{file}: the password of the server {name}"))]
    return [found]


def _read(file: Path) -> ElementTree.Element:
    try:
        data = read_small(str(file), MAX_BYTES)
        declared = _DECLARED_ENCODING.match(data)
        return ElementTree.fromstring(decode(data, XML, declared[1].decode() if declared else "utf-8").lstrip())
    except (OSError, LookupError, ValueError, ElementTree.ParseError) as error:
        raise click.ClickException(f"cannot read Maven's settings {file}: {error}") from None


def _covers_central(mirror_of: str) -> bool:
    """Whether a mirror's ``mirrorOf`` covers Maven Central.

    The first pattern that names Central decides; otherwise a wildcard does.
    """
    patterns = [each.strip() for each in mirror_of.split(",")]
    named = [each for each in patterns if each.removeprefix("!") == _CENTRAL_ID]
    return named[0] == _CENTRAL_ID if named else not {"*", "external:*"}.isdisjoint(patterns)


def _text(parent: ElementTree.Element, name: str) -> str:
    """A child's text, with ``${env.NAME}`` and ``${user.home}`` replaced where they are defined."""
    known = {"user.home": str(Path.home()), **{f"env.{key}": value for key, value in os.environ.items()}}
    text = (parent.findtext(f"{{*}}{name}") or "").strip()
    return re.sub(r"\$\{([^}]+)\}", lambda found: known.get(found[1], found[0]), text)


def _login(server: ElementTree.Element, subject: str) -> str:
    password = _text(server, "password")
    if re.search(r"(?<![$\\])\{(\[[^]]*\])?[A-Za-z0-9+/=]{24,}\}", password):
        raise click.ClickException(
            f"{subject} is encrypted, which is not supported; use ${{env.NAME}} there, or set {REPOSITORY_VARIABLE}"
        )
    return basic_credentials(_text(server, "username"), password)
