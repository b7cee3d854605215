"""The delegation tokens of a cluster as one broker knows and changes them.

Any broker writes; every broker hears of a change by a notification and reads the token again. Logins ask `login`.
"""

from __future__ import annotations

import base64
import hmac
import json
import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from odradek.controller.zk.znodes import paths
from odradek.log.config import MAX_INT64
from odradek.network.inputs.json_text import parse_json
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.sasl.mechanism import TOKEN, Credential, same_secret
from odradek.network.sasl.scram import TokenCredential
from odradek.network.sasl.scram_credential import (
    MECHANISMS,
    MIN_ITERATIONS,
    ScramCredential,
    credential_of,
    salted_password,
)

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.security.delegation_tokens")

VERSION = 3
_READ_VERSIONS = (1, 2, 3)
_FIRST_WITH_REQUESTER = 3

_ATTEMPTS = 20
"""At writing over what others write at the same time."""


class Principal(NamedTuple):
    """`Type:name`."""

    type: str
    name: str

    @classmethod
    def parse(cls, text: str) -> Principal:
        """Parse `Type:name`. Raises ValueError for a text without a type."""
        kind, colon, name = text.partition(":")
        if not colon:
            raise ValueError("a principal must have the form Type:name")
        return cls(kind, name)

    def __str__(self) -> str:
        return f"{self.type}:{self.name}"


@dataclass(frozen=True, slots=True)
class Token:
    """All of a token but its HMAC. Times are milliseconds of the wall clock."""

    token_id: str
    owner: Principal
    requester: Principal
    renewers: tuple[Principal, ...]
    issued_ms: int
    max_ms: int
    expires_ms: int

    def has_expired(self, now_ms: int) -> bool:
        return self.max_ms < now_ms or self.expires_ms < now_ms

    def belongs_to(self, principal: Principal) -> bool:
        """Whether the principal is its owner or may renew it."""
        return principal == self.owner or principal in self.renewers

    def until(self, expires_ms: int) -> Token:
        """The same token with another end, which is never after its last one."""
        return replace(self, expires_ms=min(self.max_ms, expires_ms))


def hmac_of(token_id: str, secret: bytes) -> bytes:
    """What proves that one has the token."""
    return hmac.digest(secret, token_id.encode(), "sha512")


def password_of(mac: bytes) -> str:
    """The password that a token logs in with."""
    return base64.b64encode(mac).decode("ascii")


def encode(token: Token) -> bytes:
    """The content of the znode."""
    value = {
        "issueTimestamp": token.issued_ms,
        "renewers": [paths.sanitize(str(each)) for each in token.renewers],
        "tokenRequester": paths.sanitize(str(token.requester)),
        "tokenId": token.token_id,
        "owner": paths.sanitize(str(token.owner)),
        "expiryTimestamp": token.expires_ms,
        "maxTimestamp": token.max_ms,
        "version": VERSION,
    }
    return json.dumps(value, separators=(",", ":")).encode()


def decode(data: bytes) -> Token:
    """Parse a token's znode. Raises ValueError for content that cannot be read."""
    try:
        value: dict[str, Any] = parse_json(data)
        if value["version"] not in _READ_VERSIONS:
            raise ValueError(f"unknown version {value['version']!r} of a stored delegation token")
        owner = Principal.parse(paths.desanitize(value["owner"]))
        requester = value.get("tokenRequester") if value["version"] >= _FIRST_WITH_REQUESTER else None
        return Token(
            str(value["tokenId"]),
            owner,
            owner if requester is None else Principal.parse(paths.desanitize(requester)),
            tuple(Principal.parse(paths.desanitize(each)) for each in value["renewers"]),
            int(value["issueTimestamp"]),
            int(value["maxTimestamp"]),
            int(value["expiryTimestamp"]),
        )
    except (KeyError, TypeError, AttributeError, OverflowError) as error:
        raise ValueError(f"a delegation token has a missing or invalid field: {error}") from None


class TokenZnodes(Protocol):
    """What is needed of ZooKeeper."""

    def token_ids(self) -> list[str]: ...

    def token(self, token_id: str) -> tuple[bytes, int] | None: ...

    def create_token(self, token_id: str, data: bytes) -> None: ...

    def replace_token(self, token_id: str, data: bytes, version: int) -> bool: ...

    def delete_token(self, token_id: str, version: int = -1) -> bool: ...


class _Known:
    """A token with what is worked out from the secret key."""

    __slots__ = ("credentials", "hmac", "token")

    def __init__(self, token: Token, mac: bytes, credentials: dict[str, ScramCredential]) -> None:
        self.token = token
        self.hmac = mac
        self.credentials = credentials


class TokenManager:
    """Creates, renews, expires and caches delegation tokens.

    It is thread-safe. Errors that a client can cause are `ApiError`s with Kafka's codes.
    """

    def __init__(
        self,
        zk: TokenZnodes,
        secret: str,
        clock: Clock,
        new_id: Callable[[], str],
        new_salt: Callable[[], bytes],
        *,
        max_lifetime_ms: int,
        default_period_ms: int,
        revoke: Callable[[Credential], None] = lambda _: None,
    ) -> None:
        """Start with no tokens.

        `revoke` is told of a token that is gone, or that ends earlier than its sessions were promised.
        """
        self._revoke = revoke
        self._zk = zk
        self._secret = secret.encode()
        self._clock = clock
        self._new_id = new_id
        self._new_salt = new_salt
        self._max_lifetime_ms = max_lifetime_ms
        self._default_period_ms = default_period_ms
        self._changing = threading.Lock()
        self._known: dict[str, _Known] = {}

    # -- what others wrote ---------------------------------------------------------------------------------------

    def load(self) -> None:
        """Make the cache hold all tokens in ZooKeeper, and no others."""
        for token_id in {*self._zk.token_ids(), *list(self._known)}:
            try:
                self.on_change(token_id.encode())
            except ValueError as error:
                logger.error("delegation token %s cannot be read: %s", token_id, error)

    def on_change(self, data: bytes) -> None:
        """Read again the token whose id a notification has. Raises ValueError for a znode that cannot be read."""
        token_id = data.decode("utf-8", "replace")
        with self._changing:
            self._read(token_id)

    # -- what clients ask for ------------------------------------------------------------------------------------

    def create(
        self, owner: Principal, requester: Principal, renewers: tuple[Principal, ...], lifetime_ms: int
    ) -> tuple[Token, bytes]:
        """Create a token, and return it with its HMAC. A lifetime of 0 or less is the longest."""
        now = self._clock.wall_ms()
        longest = self._max_lifetime_ms
        max_ms = min(now + (longest if lifetime_ms <= 0 else min(lifetime_ms, longest)), MAX_INT64)
        token = Token(self._new_id(), owner, requester, renewers, now, max_ms, 0)
        with self._changing:
            token = token.until(now + self._default_period_ms)
            self._zk.create_token(token.token_id, encode(token))
            known = self._remember(token)
        return known.token, known.hmac

    def renew(self, caller: Principal, mac: bytes, period_ms: int) -> int:
        """Renew a token, and return its new expiry time. A negative period is the configured one."""
        return self._move(caller, mac, self._default_period_ms if period_ms < 0 else period_ms)

    def expire(self, caller: Principal, mac: bytes, period_ms: int) -> int:
        """Let a token expire after `period_ms`, and return that time. A negative period deletes it at once."""
        if period_ms >= 0:
            return self._move(caller, mac, period_ms)
        with self._changing:
            token_id = self._of(caller, mac).token_id
            self._zk.delete_token(token_id)
            self._forget(token_id)
        return self._clock.wall_ms()

    def tokens(self, admits: Callable[[Token], bool]) -> list[tuple[Token, bytes]]:
        """Return the tokens that `admits` accepts, with their HMACs."""
        return [(known.token, known.hmac) for known in list(self._known.values()) if admits(known.token)]

    def with_hmac(self, mac: bytes) -> Token | None:
        """The token that has this HMAC, if any."""
        return next((each.token for each in list(self._known.values()) if same_secret(each.hmac, mac)), None)

    def login(self, mechanism: str, token_id: str) -> TokenCredential | None:
        """What a login with a token is checked against; None for one that is not there or has expired."""
        known = self._known.get(token_id)
        if known is None or known.token.has_expired(self._clock.wall_ms()):
            return None
        return TokenCredential(known.credentials[mechanism], known.token.owner.name, known.token.expires_ms)

    def remove_expired(self) -> None:
        """Delete the expired tokens, except those that were renewed meanwhile.

        The controller's broker calls this from time to time.
        """
        now = self._clock.wall_ms()
        for known, _ in self.tokens(lambda token: token.has_expired(now)):
            with self._changing:
                try:
                    token, version = self._read(known.token_id) or (known, -1)
                except ValueError as error:
                    logger.error("delegation token %s cannot be read: %s", known.token_id, error)
                    continue
                if not token.has_expired(now) or not self._zk.delete_token(token.token_id, version):
                    continue
                self._forget(token.token_id)
            logger.info("delegation token %s of %s has expired", token.token_id, token.owner)

    def remove_owned_by(self, user: str) -> None:
        """Delete a user's tokens.

        Every broker does this for a deleted user, since it may know a token that the others have yet to hear of.
        """
        for token, _ in self.tokens(lambda token: token.owner == Principal("User", user)):
            with self._changing:
                self._zk.delete_token(token.token_id)
                self._forget(token.token_id)
            logger.info("delegation token %s ends with its owner %s", token.token_id, token.owner)

    # -- changes, under the lock ---------------------------------------------------------------------------------

    def _move(self, caller: Principal, mac: bytes, period_ms: int) -> int:
        """Set a token's expiry to `period_ms` from now, and return the new expiry time.

        What another broker has written counts even before its notification comes: a token that is gone there is not
        made again (Kafka 3.9.1 would), and one that has ended does not live on.
        """
        with self._changing:
            token_id = self._of(caller, mac).token_id
            for _ in range(_ATTEMPTS):
                found = self._read(token_id)
                if found is None:
                    raise ApiError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
                token, version = found
                now = self._clock.wall_ms()
                if token.has_expired(now):
                    raise ApiError(ErrorCode.DELEGATION_TOKEN_EXPIRED)
                moved = token.until(now + period_ms)
                if self._zk.replace_token(token_id, encode(moved), version):
                    return self._remember(moved).token.expires_ms
        raise ApiError(ErrorCode.REQUEST_TIMED_OUT)

    def _read(self, token_id: str) -> tuple[Token, int] | None:
        """The token as it is in ZooKeeper, with its version, and known so from now on; None if it is gone."""
        found = self._zk.token(token_id)
        if found is None:
            self._forget(token_id)
            return None
        token = decode(found[0])
        self._remember(token)
        return token, found[1]

    def _of(self, caller: Principal, mac: bytes) -> Token:
        if (token := self.with_hmac(mac)) is None:
            raise ApiError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)
        if not token.belongs_to(caller):
            raise ApiError(ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH)
        return token

    def _remember(self, token: Token) -> _Known:
        before = self._known.get(token.token_id)
        if before is not None:
            known = _Known(token, before.hmac, before.credentials)
        else:
            mac = hmac_of(token.token_id, self._secret)
            credentials = {}
            for mechanism in MECHANISMS.values():
                salt = self._new_salt()
                salted = salted_password(mechanism, password_of(mac), salt, MIN_ITERATIONS)
                credentials[mechanism.name] = credential_of(mechanism, salt, salted, MIN_ITERATIONS)
            known = _Known(token, mac, credentials)
        self._known[token.token_id] = known
        if before is not None and token.expires_ms < before.token.expires_ms:
            self._revoke(Credential(TOKEN, token.token_id))
        return known

    def _forget(self, token_id: str) -> None:
        if self._known.pop(token_id, None) is not None:
            self._revoke(Credential(TOKEN, token_id))


def shown_to(
    caller: Principal,
    owners: list[Principal] | None,
    may_see_token: Callable[[str], bool],
    may_see_owner: Callable[[Principal], bool],
) -> Callable[[Token], bool]:
    """Which tokens a caller is shown: those of the owners that were asked for (None: all) that are the caller's own, or
    that an ACL lets be seen."""

    def admits(token: Token) -> bool:
        if owners is not None and not any(token.belongs_to(owner) for owner in owners):
            return False
        return token.belongs_to(caller) or may_see_token(token.token_id) or may_see_owner(token.owner)

    return admits
