"""Which quota holds for a client: the most specific one that is set for its user, its client id, or both (KIP-55)."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import product
from typing import Final, NamedTuple

DEFAULT: Final = "<default>"
"""In place of a name: all that have no quota of their own. Real names are percent-encoded, so none looks like this."""
_MAX_FOUND = 10_000


class Share(NamedTuple):
    """A quota, and who shares it: the user or client id is None if it is shared by all of them."""

    user: str | None
    client_id: str | None
    limit: float


class Limits:
    """The quotas of one kind by (user, client id), with names as in ZooKeeper; None is "any, and not asked"."""

    def __init__(self) -> None:
        self._limits: Mapping[tuple[str | None, str | None], float] = {}
        self._found: dict[tuple[str, str], Share | None] = {}  # replaced after `_limits`, so it is never older

    def set(self, user: str | None, client_id: str | None, limit: float | None) -> bool:
        """Set a quota, or remove it; returns whether anything changed. One writer at a time."""
        key = (user, client_id)
        if self._limits.get(key) == limit:
            return False
        changed = {each: value for each, value in self._limits.items() if each != key}
        if limit is not None:
            changed[key] = limit
        self._limits = changed
        self._found = {}
        return True

    @property
    def is_empty(self) -> bool:
        return not self._limits

    def of(self, user: str, client_id: str) -> Share | None:
        """The quota that holds for a client, None without one.

        A quota for each of many is not shared among them: a default gives each the same.
        """
        found = self._found
        try:
            return found[user, client_id]
        except KeyError:
            if len(found) >= _MAX_FOUND:
                found.clear()
            share = found[user, client_id] = self._find(user, client_id)
            return share

    def _find(self, user: str, client_id: str) -> Share | None:
        """The most specific quota that is set for a user and a client id.

        The user decides first, then the client id: its own name goes before the default, and that before any.
        """
        limits = self._limits
        for quota_user, quota_client in product((user, DEFAULT, None), (client_id, DEFAULT, None)):
            limit = limits.get((quota_user, quota_client))
            if limit is not None:
                return Share(None if quota_user is None else user, None if quota_client is None else client_id, limit)
        return None
