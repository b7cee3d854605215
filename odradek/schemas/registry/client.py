"""Where schemas come from: a registry with Confluent's HTTP interface, or a folder of files."""

from __future__ import annotations

import contextlib
import functools
import itertools
import re
import ssl
import urllib.parse
import uuid
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeVar

from odradek.network import http_client
from odradek.network.inputs.json_text import parse_json
from odradek.network.inputs.limits import load_json
from odradek.network.inputs.text_files import MAX_BYTES, PEM, SLASHES, read_text
from odradek.network.tls.stores import TlsConfigError, certificates_pem, pem_certificates
from odradek.schemas.errors import RegistryError, UnknownSchemaError, UnsupportedSchemaError
from odradek.schemas.identity import MAX_REGISTRY_ID, Guid
from odradek.schemas.registry.patience import Patience
from odradek.schemas.registry.subjects import context_of, qualified
from odradek.timer.backoff import Backoff
from odradek.timer.clock import SystemClock, pause

AVRO, PROTOBUF, JSON = "AVRO", "PROTOBUF", "JSON"
# The largest answer that is taken, in bytes.
MAX_ANSWER = 16 * 1024 * 1024
MAX_FOLDER_FILES = 10_000
# References that lead from one schema to others.
MAX_REFERENCES = 200
_SUFFIXES = {".avsc": AVRO, ".proto": PROTOBUF, ".json": JSON}
_SUBJECTS = "subjects.json"
_BACKOFF_MS = Backoff(200, 1_600)
_TRIES = 4
# The registry's error codes for an unknown subject, version and schema. A 404 without one says nothing about a schema.
_NOT_FOUND = (40401, 40402, 40403)
_LOGIN = re.compile(r"://(?:(?!://).)*@")
_GUIDS = "schemas/guids/"
_MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"
_T = TypeVar("_T")
_GUID = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")


class Schema(NamedTuple):
    """A schema as it is registered, with the texts that it refers to, by the names that it has for them."""

    id: int
    kind: str
    text: str
    references: tuple[tuple[str, str], ...] = ()
    """In an order in which each comes after those that it refers to."""

    def check_kind(self, message: str | None) -> None:
        """Raise UnsupportedSchemaError for an unknown kind, or if a message is named outside Protobuf."""
        if message is not None and self.kind != PROTOBUF:
            raise UnsupportedSchemaError(f"a message was named, but schema {self.id} is {self.kind}, not Protobuf")
        if self.kind not in (AVRO, PROTOBUF, JSON):
            raise UnsupportedSchemaError(f"schema {self.id} has the unknown type {self.kind}")


class Registry(Protocol):
    """What decoding asks. Both raise UnknownSchemaError and RegistryError."""

    @property
    def place(self) -> str:
        """What tells it from other registries."""

    def by_id(self, number: int) -> Schema:
        """The schema with this id."""

    def by_subject(self, subject: str, version: str) -> Schema:
        """A version of a subject; `latest` or a number."""


@dataclass
class HttpRegistry:
    """A registry at a URL (or several, separated by commas, of which the first that answers is asked).

    It travels to the executors with what it needs: the certificate is the text of a PEM file. Schemas never change, so
    each process remembers what an id stands for, the last `cache_size`. Times are ms; a call is tried four times,
    and for as long as `patience` says.

    Ids are unique only within a registry context. They are looked up under `subject`, which is a subject
    (``orders-value``), a subject in a context (``:.eu:orders-value``) or a context alone (``:.eu:``).
    """

    url: str
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    ca_pem: str | None = field(default=None, repr=False)
    timeout_ms: int = 10_000
    cache_size: int = 1000
    subject: str | None = None
    patience: Patience = field(default_factory=Patience, repr=False, compare=False, kw_only=True)

    @property
    def place(self) -> str:
        """What tells it from other registries."""
        return self.url if self.subject is None else f"{self.url} {self.subject}"

    def by_id(self, number: int) -> Schema:
        """The schema with this id."""
        cache = known_schemas(self.place)
        known = cache.get(number)
        if known is None:
            known = self._schema(number, self._id(number), self.subject or "")
            cache[number] = known
            while len(cache) > self.cache_size:
                cache.popitem(last=False)
        else:
            cache.move_to_end(number)
        return known

    def by_subject(self, subject: str, version: str) -> Schema:
        """A version of a subject, asked for at each call."""
        subject = qualified(subject, self.subject or "")
        answer = self._version(subject, version)
        if not isinstance(answer.get("id"), int):
            raise RegistryError(f"the registry's response for version {version} of {subject} has no schema id")
        return self._schema(answer["id"], answer, subject)

    def _id(self, number: int) -> dict[str, Any]:
        """Looks under the subject, then in its whole context: a topic may hold records of several subjects."""
        if isinstance(number, Guid):  # they are unique across contexts
            return self.get(f"{_GUIDS}{number}")
        if number > MAX_REGISTRY_ID:  # a registry cannot parse it, and responds as if the route were missing
            raise UnknownSchemaError(f"the registry has no schema {number}: ids end at {MAX_REGISTRY_ID}")

        def under(subject: str) -> dict[str, Any]:
            query = f"?subject={urllib.parse.quote(subject, safe='')}" if subject else ""
            return self.get(f"schemas/ids/{number}{query}")

        subject = self.subject or ""
        try:
            return under(subject)
        except UnknownSchemaError:
            if subject == context_of(subject):
                raise
        return under(context_of(subject))

    def _version(self, subject: str, version: str, query: str = "") -> dict[str, Any]:
        return self.get(f"subjects/{urllib.parse.quote(subject, safe='')}/versions/{version}{query}")

    def _schema(self, number: int, answer: Mapping[str, Any], subject: str) -> Schema:
        found: dict[str, str] = {}
        self._follow(answer, subject, found, ())
        return Schema(number, answer.get("schemaType") or AVRO, answer["schema"], tuple(found.items()))

    def _follow(self, answer: Mapping[str, Any], subject: str, found: dict[str, str], within: tuple[str, ...]) -> None:
        # The registry may have found an unqualified subject in another context; the response then names it.
        parent = qualified(str(answer.get("subject") or ""), subject)
        for each in answer.get("references") or ():
            name = each["name"]
            if name in found or name in within:
                continue
            if len(found) + len(within) >= MAX_REFERENCES:
                raise RegistryError(f"the schema has more than {MAX_REFERENCES} references")
            target = qualified(each["subject"], parent)
            try:
                referred = self._version(target, str(each["version"]), "?deleted=true")
            except UnknownSchemaError as error:
                # The id is known and its records are valid, so they must not become nulls or dead letters.
                raise RegistryError(f"the schema reference {name} cannot be resolved: {error}") from None
            self._follow(referred, target, found, (*within, name))
            found[name] = referred["schema"]

    def get(self, path: str) -> dict[str, Any]:
        return self._retried(path, self._ask)

    def _retried(self, path: str, ask: Callable[[str, str], _T]) -> _T:
        clock, name = SystemClock(), f"the schema registry at {_LOGIN.sub('://', self.url)}"
        deadline = clock.monotonic_ms() + self.patience.limit_ms()
        for attempt in itertools.count():
            failures: list[Exception] = []
            for base in self.url.split(","):
                try:
                    return self._attempt(name, functools.partial(ask, base.strip().rstrip("/"), path))
                except OSError as error:
                    failures.append(error)
            is_untrusted = all(isinstance(each, ssl.SSLCertVerificationError) for each in failures)
            if attempt + 1 >= _TRIES and (is_untrusted or clock.monotonic_ms() >= deadline):
                break
            pause(clock, _BACKOFF_MS.after(attempt + 1))
            self.patience.before_retry()
        raise RegistryError(f"the request for {path} to {name} failed: {failures[-1]}")

    def _attempt(self, name: str, ask: Callable[[], _T]) -> _T:
        """Make one attempt at a request. Raises OSError for what is worth another try."""
        with self.patience.attempt(name):
            try:
                found = ask()
            except UnknownSchemaError:  # other refusals may come from any web server
                self.patience.responded(name)
                raise
            except ValueError as error:  # such as a proxy's error page
                raise error if isinstance(error, OSError) else OSError(error) from None
        self.patience.responded(name)
        return found

    def _send(self, method: str, base: str, path: str, body: bytes | None = None) -> http_client.Answer:
        """Send one HTTP request. Raises OSError and ValueError for what is worth another try."""
        if not base.startswith(("http://", "https://")):
            raise ValueError(f"{base} is not an http: or https: URL")
        headers = {"Accept": _MEDIA_TYPE}
        if self.user is not None:
            headers["Authorization"] = http_client.basic_credentials(self.user, self.password or "")
        tls = ssl.create_default_context(cadata=self.ca_pem) if self.ca_pem else None
        url, limits = f"{base}/{path}", (self.timeout_ms, SystemClock(), MAX_ANSWER)
        if method == "GET":
            return http_client.get(url, headers, tls, *limits)
        return http_client.send(method, url, headers | {"Content-Type": _MEDIA_TYPE}, body, tls, *limits)

    def _ask(self, base: str, path: str) -> dict[str, Any]:
        """Get a path from the registry at `base`, and return the response's JSON object.

        Raises like `_send`, and RegistryError if the registry refuses or lacks it.
        """
        status, body = self._send("GET", base, path)
        if status == 404 and path.startswith(_GUIDS) and _error_code(body) not in _NOT_FOUND:
            # Older registries lack the route, but a proxy responds like this during an outage, which may just end.
            with contextlib.suppress(UnknownSchemaError):
                self._ask(base, f"schemas/ids/{MAX_REGISTRY_ID}")
            status, body = self._send("GET", base, path)
        if status >= 500 or status in (408, 429):
            raise OSError(f"HTTP Error {status}")
        if status >= 300:
            said = body[:1000].decode(errors="replace")
            if status == 404 and _error_code(body) in _NOT_FOUND:
                raise UnknownSchemaError(f"the registry has no {path} (HTTP 404): {said}")
            if status == 404 and path.startswith(_GUIDS):
                guid = path.removeprefix(_GUIDS)
                raise UnknownSchemaError(f"the registry has no schema {guid}: it does not support GUIDs")
            if status == 404:
                raise OSError(f"HTTP 404 without a schema registry error code; check the URL and any proxy: {said}")
            raise RegistryError(f"the registry returned HTTP {status} for {path}: {said}")
        found = parse_json(body)
        if not isinstance(found, dict):
            raise ValueError("the response is not a JSON object")
        _check_schema_response(found)
        return found


def _error_code(body: bytes) -> object:
    try:
        found = parse_json(body)
    except ValueError:
        return None
    return found.get("error_code") if isinstance(found, dict) else None


def _check_schema_response(response: Mapping[str, Any]) -> None:
    if not isinstance(response.get("schema"), str):
        raise ValueError("the response contains no schema")
    references = response.get("references") or []
    if not isinstance(references, list) or not all(
        isinstance(each, dict)
        and isinstance(each.get("name"), str)
        and isinstance(each.get("subject"), str)
        and "version" in each
        for each in references
    ):
        raise ValueError("the response has a reference without a name, subject or version")


def _in_context(subject: str | None, context: str | None) -> str | None:
    if context is None:
        return subject
    name = context.strip(":").removeprefix(".")
    if ":" in name:
        raise RegistryError(f"context {context!r} is not a context name, such as '.staging'")
    prefix = f":.{name}:"
    if context_of(subject or "") not in ("", prefix):
        raise RegistryError(f"subject {subject!r} is not in context {context!r}")
    return qualified(subject or "", prefix)


@functools.lru_cache(maxsize=16)
def known_schemas(place: str) -> OrderedDict[int, Schema]:
    """Schemas of a registry that this process has seen, the last used last. Python workers live longer than a task."""
    return OrderedDict()


@dataclass
class FolderRegistry:
    """Schemas of a folder, read once by the driver: files ``ID.avsc``, ``ID.proto`` and ``ID.json``, and in
    ``subjects.json`` for each subject the ids of its versions: ``{"clicks-value": [1, 7]}``."""

    schemas: dict[int, Schema]
    subjects: dict[str, list[int]]
    place: str

    @classmethod
    def read(cls, path: str) -> FolderRegistry:
        """All that is in a folder. Raises RegistryError."""
        schemas: dict[int, Schema] = {}
        subjects: dict[str, list[int]] = {}
        try:
            files = sorted(Path(path).iterdir())
            if len(files) > MAX_FOLDER_FILES:
                raise RegistryError(f"{path} has {len(files)} files, more than {MAX_FOLDER_FILES}")
            texts = _folder_texts(files)
            protos = tuple((each.name, text) for each, text in texts.items() if each.suffix == ".proto")
            for each, text in texts.items():
                if each.name == _SUBJECTS:
                    subjects = _subjects(load_json(text))
                elif each.suffix.lower() in _SUFFIXES and (number := _id_in_name(each.stem)) is not None:
                    kind = _SUFFIXES[each.suffix.lower()]
                    others = tuple(other for other in protos if other[0] != each.name) if kind == PROTOBUF else ()
                    schemas[number] = Schema(number, kind, text, others)
        except (OSError, ValueError) as error:
            raise RegistryError(f"cannot read {path} as a folder of schemas: {error}") from None
        return cls(schemas, subjects, str(Path(path).resolve()))

    def by_id(self, number: int) -> Schema:
        """The schema with this id."""
        if number not in self.schemas:
            raise UnknownSchemaError(f"the folder has no schema {number}")
        return self.schemas[number]

    def by_subject(self, subject: str, version: str) -> Schema:
        """A version of a subject."""
        ids = self.subjects.get(subject, [])
        index = len(ids) if version == "latest" else int(version)
        if not 1 <= index <= len(ids):
            raise UnknownSchemaError(f"{_SUBJECTS} has no version {version} of {subject}")
        return self.by_id(ids[index - 1])


def _folder_texts(files: list[Path]) -> dict[Path, str]:
    """The files that belong to the registry. Together they have the size limit of one. Raises OSError, ValueError."""
    texts, size = {}, 0
    for each in files:
        is_schema = each.suffix.lower() in _SUFFIXES and _id_in_name(each.stem) is not None
        if is_schema or each.name == _SUBJECTS or each.suffix == ".proto":
            try:
                texts[each] = read_text(each, SLASHES)
            except ValueError as error:
                raise ValueError(f"{each.name}: {error}") from None
            if (size := size + len(texts[each])) > MAX_BYTES:
                raise ValueError(f"its schemas are larger than {MAX_BYTES >> 20} MiB together")
    return texts


def _id_in_name(stem: str) -> int | None:
    if _GUID.fullmatch(stem):
        return Guid.of(uuid.UUID(stem).bytes)
    return int(stem) if stem.isdigit() else None


def _subjects(found: Any) -> dict[str, list[int]]:
    if not isinstance(found, dict) or not all(
        isinstance(ids, list) and all(isinstance(each, int) for each in ids) for ids in found.values()
    ):
        raise ValueError(f"{_SUBJECTS} must map each subject to a list of schema ids")
    return found


def open_registry(
    place: str,
    *,
    user: str | None = None,
    password: str | None = None,
    ca: str | None = None,
    timeout_ms: int = 10_000,
    cache_size: int = 1000,
    subject: str | None = None,
    context: str | None = None,
) -> Registry:
    """The registry at a URL, or the schemas of a folder. `ca` is a PEM file. Raises RegistryError.

    Schema ids are looked up under `subject`, the reader schema's, and in the registry context `context`.
    """
    if not place.startswith(("http://", "https://")):
        if context is not None:
            raise RegistryError(f"context {context!r} needs a registry URL: the folder {place} has no contexts")
        return FolderRegistry.read(place)
    try:
        pem = None if ca is None else certificates_pem(pem_certificates(read_text(ca, PEM), f"ca {ca}")).decode()
    except TlsConfigError as error:
        raise RegistryError(str(error)) from None
    except ValueError as error:
        raise RegistryError(f"ca {ca}: {error}") from None
    except OSError as error:
        raise RegistryError(f"ca {ca}: {error.strerror}") from None
    return HttpRegistry(place, user, password, pem, timeout_ms, cache_size, _in_context(subject, context))
