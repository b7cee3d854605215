"""A store in an S3 bucket, through obstore (the extra `odradek[s3]`).

obstore starts from the `AWS_` variables of the environment, so everything that decides where requests go and whose they
are is set here. Its errors quote the server's response, which can hold credentials, and are not passed on.
"""

from __future__ import annotations

import logging
import os
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, TypeVar

from odradek.log.remote.store.interface import (
    Archived,
    Conflict,
    NotFound,
    Store,
    Stored,
    StoreError,
    is_name,
    names_of,
    names_of_prefix,
)
from odradek.log.remote.store.probe import Unsupported
from odradek.platform import needs_extra
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock, pause
from odradek.timer.news import News

logger = logging.getLogger("log.remote.store.s3")

T = TypeVar("T")

_RETRIES = 2
_RETRY_WINDOW_MS = 3000
"""No retry starts later than this after the first attempt. A broker's tasks back off, and continue their work."""
_BACKOFF_MS, _MAX_BACKOFF_MS = 200, 5000
_BUSY = (408, 429, 500, 502, 503, 504, "SlowDown", "InternalError", "ServiceUnavailable", "RequestTimeout")
"""The codes also come with status 200, for single keys of a deletion."""
_DROPPED = ("connection reset", "incomplete", "connection closed", "broken pipe")
_CHECKSUM = {"checksum_algorithm": "SHA256"}  # Object Lock requires one, and the signature needs this one anyway
_NO_CHECKSUM = {"disable_bulk_delete": True}  # obstore sends the header with every bulk deletion
_REFUSED = (400, 401, 403)
_REREAD_MS = 5000
"""How long keys are used before they are read again, unless the server refuses them."""
_CONNECT_TIMEOUT_MS = 5000
_PAGE = 1000
_STATUS = re.compile(r"status code: (\d{3})")
_CODE = re.compile(r"<Code>([A-Za-z0-9.]{1,64})</Code>|\(code: ([A-Za-z0-9.]{1,64})\)")
_CAUSES = {
    "timed out": "the request timed out",
    "timedout": "the request timed out",
    "connection refused": "the connection was refused",
    "dns error": "the host name could not be resolved",
    "certificate": "the server's certificate was not accepted",
    "connection reset": "the connection was reset",
    "incomplete": "the connection was closed during the response",
    "etag": "the response has no ETag",
}


@dataclass(frozen=True)
class Keys:
    """The credentials of an account."""

    access_key_id: str = field(repr=False)
    secret_access_key: str = field(repr=False)
    token: str | None = field(repr=False)

    def __call__(self) -> dict[str, Any]:
        """Return the keys as obstore's credential provider.

        To plain keys it would add the environment's session token.
        """
        return {**vars(self), "expires_at": None}


class _Failure(Exception):
    """What may be said of an error of obstore."""

    def __init__(self, error: Exception) -> None:
        text = str(error)
        status, code = _STATUS.search(text), _CODE.search(text)
        self.status = int(status[1]) if status else None
        self.code = (code[1] or code[2]) if code else None
        is_dropped = not self.status and any(sign in text.lower() for sign in _DROPPED)
        self.is_busy = self.status in _BUSY or self.code in _BUSY or is_dropped
        self.may_refuse_checksum = not self.is_busy and (self.status in (400, 501) or "x-amz-checksum" in text.lower())
        if self.status or self.code:
            reason = " ".join(map(str, filter(None, ["the server answered", self.status, self.code])))
        else:
            causes = (cause for sign, cause in _CAUSES.items() if sign in text.lower())
            reason = next(causes, f"the request failed ({type(error).__name__})")
        super().__init__(reason)

    @property
    def is_missing_key(self) -> bool:
        """Whether the object does not exist. A missing bucket and a proxy without a route also answer 404."""
        return self.code == "NoSuchKey"


class _Mismatch(Conflict):
    """The server has compared the condition, whereas another conflict may be with a write that is under way."""


class S3Store(Store):
    """A `Store` in an S3 bucket. Without `keys`, the role of the machine, container or pod is used.

    `reread` returns the current keys, which expire if they are temporary, or raises `ValueError`. A request that the
    server is too busy for is repeated for `patience_ms`. Raises `ValueError`.
    """

    def __init__(
        self,
        bucket: str,
        prefix: str,
        *,
        endpoint: str,
        region: str,
        keys: Keys | None,
        timeout_ms: int,
        clock: Clock,
        reread: Callable[[], Keys | None] | None = None,
        patience_ms: int = 0,
    ) -> None:
        self._name = f"s3://{bucket}/{prefix}".rstrip("/")
        if keys is None and not os.environ.keys().isdisjoint(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")):
            raise ValueError(
                "instance.role is true, but AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY in the environment would be "
                "used instead of the role: unset them"
            )
        try:
            from obstore import store
        except ImportError:
            raise ValueError(needs_extra(str(self), "s3")) from None
        settings: dict[str, Any] = {
            "prefix": prefix or None,
            "config": {
                "endpoint": endpoint,
                "aws_endpoint_url_s3": endpoint,
                "region": region,
                "conditional_put": "etag",
                **dict.fromkeys(("virtual_hosted_style_request", "s3_express", "imdsv1_fallback"), False),
                **dict.fromkeys(("skip_signature", "unsigned_payload", "request_payer"), False),
            },
            "client_options": {
                "allow_http": endpoint.startswith("http://"),
                "timeout": timedelta(milliseconds=timeout_ms),
                "connect_timeout": timedelta(milliseconds=min(timeout_ms, _CONNECT_TIMEOUT_MS)),
            },
            "retry_config": {
                "max_retries": _RETRIES,
                "retry_timeout": timedelta(milliseconds=min(timeout_ms, _RETRY_WINDOW_MS)),
                "backoff": {"init_backoff": timedelta(milliseconds=_BACKOFF_MS), "base": 3},
            },
        }
        self._connect: Callable[[Any, bool], Any] = lambda keys, has_checksum: store.S3Store(
            bucket,
            **{**settings, "config": settings["config"] | (_CHECKSUM if has_checksum else _NO_CHECKSUM)},
            credential_provider=keys,
        )
        self._takes_checksum: bool | None = None
        """None until a write has shown it. Under the lock."""
        self._takes_quotes: bool | None = None
        """None until a write with a version has succeeded. Lock-free: all such writes find the same."""
        self._clock, self._patience_ms = clock, patience_ms
        self._lock, self._warnings = threading.Lock(), News(clock)
        self._keys, self._reread, self._read_ms = keys, None if keys is None else reread, clock.monotonic_ms()
        try:
            self._client: Any = self._connect(keys, True)
        except Exception as error:
            raise ValueError(f"cannot set up {self} ({type(error).__name__}): check the AWS_ variables") from None

    def __repr__(self) -> str:
        return self._name

    def get(self, key: str) -> Stored:
        def whole(client: Any) -> tuple[bytes, str | None]:
            response = client.get(key)
            version = response.meta["e_tag"]
            return bytes(response.bytes()), version

        names_of(key)
        try:
            data, version = self._request(whole)
        except _Failure as failure:
            raise self._read_error(key, failure) from None
        return Stored(data, version or "")

    def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        names_of(key)
        try:
            # An empty range cannot be requested.
            data = self._request(lambda client: client.get_range(key, start=start, length=max(length, 1)))
        except _Failure as failure:
            if failure.status == 416:
                return b""
            raise self._read_error(key, failure) from None
        return memoryview(data)[:length]

    def put(self, key: str, data: bytes | bytearray | memoryview) -> None:
        names_of(key)
        with self._failing_to(f"write {key}"):
            self._write(lambda client: client.put(key, data, use_multipart=False))

    def replace(self, key: str, data: bytes, version: str | None) -> str:
        """Ceph's gateway, and the services built on it, match only an ETag without its quotes.

        That form is tried only if the server has refused the version that it still returns, since another server may
        ignore a condition that it cannot parse.
        """
        names_of(key)
        if version is None:
            return self._put_if(key, data, "create")
        bare, takes_quotes = version.strip('"'), self._takes_quotes
        try:
            written = self._put_if(key, data, {"e_tag": bare if takes_quotes is False else version})
            self._takes_quotes = takes_quotes is not False
        except _Mismatch:
            if takes_quotes is not None or bare == version or not self._has_version(key, version):
                raise
            written = self._put_if(key, data, {"e_tag": bare})
            self._takes_quotes = False
        return written

    def _has_version(self, key: str, version: str) -> bool:
        try:
            return self.get(key).version == version
        except StoreError:
            return False

    def _put_if(self, key: str, data: bytes, mode: str | dict[str, str]) -> str:
        try:
            result = self._write(lambda client: client.put(key, data, mode=mode, use_multipart=False))
        except _Failure as failure:
            if failure.status in (304, 409, 412) or failure.is_missing_key:
                kind = _Mismatch if failure.status == 412 else Conflict
                raise kind(f"{key} in {self} was changed by another write") from None
            error = Unsupported if failure.status == 501 or failure.code == "NotImplemented" else StoreError
            raise error(f"cannot write {key} in {self}: {failure}") from None
        return str(result["e_tag"] or "")

    def delete(self, keys: Sequence[str]) -> None:
        for key in keys:
            names_of(key)
        if keys:
            with self._failing_to(f"delete {keys[0]}"):
                self._write(lambda client: client.delete(list(keys)), is_put=False)

    def keys(self, prefix: str) -> Iterator[str]:
        pages: Any = None
        last: str | None = None

        def next_page(client: Any) -> Any:
            nonlocal pages
            # After an error the pages end, so a second attempt begins a new listing after the last key.
            current, pages = pages or client.list(prefix or None, offset=last, chunk_size=_PAGE), None
            page, pages = next(current, None), current
            return page

        names_of_prefix(prefix)
        with self._failing_to(f"list {prefix}"):
            while page := self._request(next_page):
                last = page[-1]["path"]
                # Some servers and consoles store a folder as an empty object, whose final slash obstore removes.
                paths = (entry["path"] for entry in page)
                yield from (path for path in paths if path.startswith(prefix) and all(map(is_name, path.split("/"))))

    def folders(self, prefix: str) -> list[str]:
        names_of_prefix(prefix)
        with self._failing_to(f"list {prefix}"):
            listing = self._request(lambda client: client.list_with_delimiter(prefix or None))
        return sorted(filter(is_name, (path.rpartition("/")[2] for path in listing["common_prefixes"])))

    def close(self) -> None:
        with self._lock:
            self._client = None

    def _read_error(self, key: str, failure: _Failure) -> StoreError:
        if failure.is_missing_key:
            return NotFound(f"{key} does not exist in {self}")
        if failure.code == "InvalidObjectState":
            return Archived(key, self._name)
        return StoreError(f"cannot read {key} in {self}: {failure}")

    @contextmanager
    def _failing_to(self, action: str) -> Iterator[None]:
        try:
            yield
        except _Failure as failure:
            raise StoreError(f"cannot {action} in {self}: {failure}") from None

    def _write(self, request: Callable[[Any], T], *, is_put: bool = True) -> T:
        """Send a write request.

        Until the server has taken a checksum header, a write that it refuses is tried without one.
        """
        is_known = self._takes_checksum is not None
        try:
            result = self._request(request)
        except _Failure as failure:
            if is_known or not failure.may_refuse_checksum:
                raise
            refusal = failure
        else:
            if is_put:
                with self._lock:
                    self._takes_checksum = self._takes_checksum is not False
            return result
        plain = self._connect(self._keys, False)
        result = self._request(lambda _: request(plain))
        with self._lock:
            if self._takes_checksum is None and self._client is not None:
                logger.warning(
                    "%s refuses the checksum header x-amz-checksum-sha256 (%s); writing without it", self, refusal
                )
                self._client, self._takes_checksum = self._connect(self._keys, False), False
        return result

    def _request(self, request: Callable[[Any], T]) -> T:
        deadline_ms, backoff_ms = self._clock.monotonic_ms() + self._patience_ms, _BACKOFF_MS
        may_renew = True
        while True:
            client = self._current_client(_REREAD_MS)
            try:
                return _attempt(request, client)
            except _Failure as failure:
                if may_renew and failure.status in _REFUSED and self._current_client(0) is not client:
                    may_renew = False
                    continue
                if not failure.is_busy or self._clock.monotonic_ms() >= deadline_ms:
                    raise
            backoff_ms = Backoff(_BACKOFF_MS, _MAX_BACKOFF_MS).following(backoff_ms)
            pause(self._clock, backoff_ms)

    def _current_client(self, max_age_ms: int) -> Any:
        """Return a client with keys that were read within `max_age_ms`.

        obstore keeps a client's keys, so new ones get a new client.
        """
        with self._lock:
            if self._client is None:
                raise StoreError(f"{self} is closed")
            if self._reread is not None and (now_ms := self._clock.monotonic_ms()) - self._read_ms >= max_age_ms:
                self._read_ms = now_ms
                try:
                    keys = self._reread()
                except ValueError as error:  # the file may be in the middle of a change
                    if self._warnings.is_new(self._name, str(error)):
                        logger.warning("%s keeps its keys, since they cannot be read again: %s", self, error)
                else:
                    if keys != self._keys:
                        self._client, self._keys = self._connect(keys, self._takes_checksum is not False), keys
            return self._client


def _attempt(request: Callable[[Any], T], client: Any) -> T:
    try:
        return request(client)
    except Exception as error:  # its own classes, and built-in ones such as FileNotFoundError and ValueError
        failure = _Failure(error)
    raise failure  # outside the handler, so that it keeps no reference to the error
