"""The ACLs of the cluster: read from ZooKeeper, followed there, and changed.

A znode holds all entries of one pattern. It is written only on condition that it has not changed since it was read;
whoever changes one adds a notification, and every broker then reads that znode again.
"""

from __future__ import annotations

import json
import logging
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.broker.security.acl.bindings import (
    LITERAL,
    PATTERN_NAMES,
    PREFIXED,
    TYPE_NAMES,
    Entry,
    Pattern,
    decode_entries,
    encode_entries,
)
from odradek.broker.security.authorization import ResourceType
from odradek.controller.zk.change_listener import ChangeListener
from odradek.controller.zk.ops import Code, Create, Delete, GetChildren, Multi, SetData
from odradek.controller.zk.read_ahead import in_portions
from odradek.controller.zk.reruns import Reruns
from odradek.controller.zk.session import SessionExpiredError, SessionHandler, ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import expect
from odradek.network.inputs.json_text import parse_json

if TYPE_CHECKING:
    from odradek.controller.zk.client import ZkClient
    from odradek.timer.clock import Clock
    from odradek.timer.worker import Workers

logger = logging.getLogger("broker.security.acl.store")

MAX_RETRIES: Final = 10
RETRY_MS: Final = 100

Entries = frozenset[Entry]
Change = Callable[[Entries], Entries]

_NAME = "acl-store"
_TYPES = {name: code for code, name in TYPE_NAMES.items()}
_ROOTS = {LITERAL: paths.ACL, PREFIXED: f"{paths.EXTENDED_ACL}/prefixed"}
_CONFLICTS = (Code.NO_NODE, Code.BAD_VERSION, Code.NODE_EXISTS)


class AclConflictError(Exception):
    """Others changed the same znode again and again."""


def path_of(pattern: Pattern) -> str:
    """The znode that holds the entries of a pattern."""
    return f"{_ROOTS[pattern.pattern_type]}/{TYPE_NAMES[pattern.resource_type]}/{pattern.name}"


def notification_of(pattern: Pattern) -> tuple[str, bytes]:
    """Where a change of a pattern is told, and in what words."""
    if pattern.pattern_type == LITERAL:
        return paths.ACL_CHANGES, f"{pattern.upper_type}:{pattern.name}".encode()
    told = {
        "version": 1,
        "resourceType": pattern.upper_type,
        "name": pattern.name,
        "patternType": PATTERN_NAMES[pattern.pattern_type],
    }
    return paths.EXTENDED_ACL_CHANGES, json.dumps(told, separators=(",", ":"), ensure_ascii=False).encode()


def read_literal_notification(data: bytes) -> Pattern:
    """The pattern that `TYPE:name` means. Raises ValueError."""
    kind, colon, name = data.decode().partition(":")
    if not colon:
        raise ValueError(f"malformed ACL notification, expected a colon: {data!r}")
    return Pattern(_type(kind), name)


def read_extended_notification(data: bytes) -> Pattern:
    """The pattern of a notification in JSON. Raises ValueError."""
    try:
        told = parse_json(data)
        if told["version"] > 1:
            raise ValueError(f"unsupported ACL notification version {told['version']}")
        kinds = {name: code for code, name in PATTERN_NAMES.items() if code in _ROOTS}
        return Pattern(_type(told["resourceType"]), told["name"], kinds[told["patternType"].upper()])
    except (KeyError, TypeError, AttributeError) as error:
        raise ValueError(f"malformed ACL notification, missing or invalid field: {error}") from error


def _type(name: str) -> ResourceType:
    try:
        return ResourceType[name.strip().upper()]
    except KeyError:
        raise ValueError(f"unknown resource type in an ACL notification: {name}") from None


class AclStore:
    """What ZooKeeper says, and how it is changed. `tell` gets each pattern whose entries are newly known.

    Changes wait for ZooKeeper and are made one after the other, from any thread.
    """

    def __init__(
        self, zk: ZkClient, clock: Clock, tell: Callable[[Pattern, Entries], None], workers: Workers | None = None
    ) -> None:
        self._zk = zk
        self._clock = clock
        self._tell = tell
        self._lock = threading.Condition()
        self._known: dict[Pattern, tuple[Entries, int]] = {}
        self._untold: set[Pattern] = set()
        """What this broker has written, or may have, without a notification of it."""
        self._listeners = [
            ChangeListener(
                zk,
                path,
                paths.ACL_CHANGE_PREFIX,
                partial(self._on_notification, read),
                clock,
                workers,
                process_all=partial(self._on_notifications, read),
            )
            for path, read in (
                (paths.ACL_CHANGES, read_literal_notification),
                (paths.EXTENDED_ACL_CHANGES, read_extended_notification),
            )
        ]
        self._reruns = Reruns(_NAME, self._reload, clock, workers)

    def start(self) -> None:
        """Make the znodes, listen, then read everything, so that nothing is missed in between."""
        for root in _ROOTS.values():
            for name in TYPE_NAMES.values():
                self._zk.create_recursive(f"{root}/{name}", None, fail_if_exists=False)
        for path in (paths.ACL_CHANGES, paths.EXTENDED_ACL_CHANGES):
            self._zk.create_recursive(path, None, fail_if_exists=False)
        for listener in self._listeners:
            listener.start()
        self._load()
        # Notifications may have been removed while there was no session.
        self._zk.session.register_session_handler(SessionHandler(_NAME, after_new_session=self._reruns.request))
        self._reruns.start()

    def close(self) -> None:
        """Stop following changes of the ACLs in ZooKeeper."""
        self._zk.session.unregister_session_handler(_NAME)
        self._reruns.close()
        for listener in self._listeners:
            listener.close()

    def patterns(self) -> list[Pattern]:
        """Return ZooKeeper's patterns, and those whose removal may not have been announced. Raises `ZkError`."""
        self._zk.sync()
        kinds = [Pattern(code, "", kind) for kind in _ROOTS for code in TYPE_NAMES]
        folders = [path_of(each).removesuffix("/") for each in kinds]
        listings = self._zk.session.submit([GetChildren(each, watch=False) for each in folders])
        found = zip(kinds, map(expect, listings, folders), strict=True)
        with self._lock:
            return [*(kind._replace(name=name) for kind, each in found for name in each.children), *self._untold]

    def change(self, pattern: Pattern, change: Change) -> None:
        """Replace the entries of a pattern by what `change` makes of them; it may be asked several times.

        Raises `ZkError`, and `AclConflictError` if others change them all the time.
        """
        with self._lock:
            known = self._known.get(pattern)
            for _ in range(MAX_RETRIES + 1):
                if known is None:
                    self._zk.sync()
                entries, version = _read(self._zk, pattern) if known is None else known
                wanted = change(entries)
                if wanted == entries and known is not None:
                    known = None  # what is known may be old: that nothing is to be done is for ZooKeeper to say
                    continue
                if wanted == entries:
                    self._confirm(pattern, entries, version)
                    return
                if self._store(pattern, wanted, version):
                    return
                known = None
                self._clock.wait(self._lock, RETRY_MS)
        raise AclConflictError(f"Failed to update ACLs for {path_of(pattern)} after trying {MAX_RETRIES} times")

    def change_all(self, changes: Mapping[Pattern, Change]) -> dict[Pattern, Exception]:
        """`change` for many patterns, which share their round trips. Returns the errors."""
        errors: dict[Pattern, Exception] = {}
        for portion in in_portions(list(changes)):
            left = portion if len(portion) == 1 else self._change_together({it: changes[it] for it in portion}, errors)
            for pattern in left:
                try:
                    self.change(pattern, changes[pattern])
                except (ZkError, AclConflictError, ValueError) as error:
                    errors[pattern] = error
        return errors

    def _change_together(self, changes: Mapping[Pattern, Change], errors: dict[Pattern, Exception]) -> list[Pattern]:
        """Try each change once, and add to the `errors`. Returns the patterns that another writer has changed."""
        reader = self._zk.reading_ahead(map(path_of, changes))
        wanted: dict[Pattern, tuple[Entries, int]] = {}
        conflicts: list[Pattern] = []
        with self._lock:
            for pattern, change in changes.items():
                try:
                    reader.sync()
                    entries, version = _read(reader, pattern)
                    if (changed := change(entries)) == entries:
                        self._confirm(pattern, entries, version)
                    else:
                        wanted[pattern] = changed, version
                except (ZkError, ValueError) as error:
                    errors[pattern] = error

            def alone(pattern: Pattern) -> None:
                if not self._store(pattern, *wanted.pop(pattern)):
                    conflicts.append(pattern)

            self._untold.update(wanted)
            writes = {it: Multi((_write_of(it, *wanted[it]), _notification(it))) for it in wanted}
            errors.update(self._zk.write_together(writes, alone))
            for pattern, (entries, version) in wanted.items():
                if pattern not in errors:
                    self._use(pattern, entries, version + 1 if entries else -1)
                    self._untold.discard(pattern)
        return conflicts

    def _store(self, pattern: Pattern, entries: Entries, version: int) -> bool:
        """Write, use and announce a pattern's entries. Returns False if another write came first."""
        self._untold.add(pattern)  # a write that fails may have been made all the same
        written = self._write(pattern, entries, version)
        if written is not None:
            self._confirm(pattern, entries, written)
        return written is not None

    def _confirm(self, pattern: Pattern, entries: Entries, version: int) -> None:
        """Use the entries that ZooKeeper has, and announce them if that has yet to be done."""
        self._use(pattern, entries, version)
        if pattern in self._untold:
            notification = _notification(pattern)
            self._zk.create_sequential(notification.path, notification.data or b"")
            self._untold.discard(pattern)

    # ------------------------------------------------------------------ ZooKeeper

    def _write(self, pattern: Pattern, entries: Entries, version: int) -> int | None:
        """Write a pattern's znode if it still has `version`, or delete it if there are no entries.

        Returns the new version, -1 after a deletion, and None if another write came first.
        """
        path, response = path_of(pattern), self._zk.session.submit([_write_of(pattern, entries, version)])[0]
        if entries:
            if response.code in _CONFLICTS:
                found, now = _read(self._zk, pattern)
                return now if found == entries else None  # the answer to this very write may have been lost
            expect(response, path)
            return version + 1
        if response.code is Code.BAD_VERSION:
            return None
        if response.code is not Code.NO_NODE:
            expect(response, path)
        return -1

    # ------------------------------------------------------------------ following

    def _on_notification(self, read: Callable[[bytes], Pattern], data: bytes) -> None:
        self._on_notifications(read, [data])

    def _on_notifications(self, read: Callable[[bytes], Pattern], notifications: Sequence[bytes]) -> None:
        patterns = list(map(read, notifications))
        with self._lock:
            reader = self._zk.reading_ahead(map(path_of, patterns))
            for pattern in patterns:
                self._use(pattern, *_read(reader, pattern))

    def _reload(self) -> None:
        try:
            self._load()
        except SessionExpiredError:
            pass  # the next session asks again
        except (ZkError, ValueError):
            logger.exception("could not reload the ACLs from ZooKeeper")

    def _load(self) -> None:
        with self._lock:
            found = dict(self._everything())
            for pattern in self._known.keys() - found.keys():
                self._use(pattern, frozenset(), -1)
            for pattern, (entries, version) in found.items():
                self._use(pattern, entries, version)

    def _everything(self) -> Iterator[tuple[Pattern, tuple[Entries, int]]]:
        for kind, root in _ROOTS.items():
            for directory in self._zk.children(root, watch=False):
                resource_type = _TYPES.get(directory)
                if resource_type is None:
                    logger.warning("unknown ACL resource type in ZooKeeper: %s/%s", root, directory)
                    continue
                names = self._zk.children(f"{root}/{directory}", watch=False)
                patterns = [Pattern(resource_type, name, kind) for name in names]
                znodes = self._zk.read_all([path_of(pattern) for pattern in patterns])
                for pattern, znode in zip(patterns, znodes, strict=True):
                    if znode is not None:
                        yield pattern, (decode_entries(znode[0]), znode[1].version)

    def _use(self, pattern: Pattern, entries: Entries, version: int) -> None:
        if version < 0:
            self._known.pop(pattern, None)
        else:
            self._known[pattern] = (entries, version)
        self._tell(pattern, entries)


def _read(zk: ZkClient, pattern: Pattern) -> tuple[Entries, int]:
    """The entries and the znode's version, -1 without one."""
    found = zk.read(path_of(pattern))
    return (frozenset(), -1) if found is None else (decode_entries(found[0]), found[1].version)


def _write_of(pattern: Pattern, entries: Entries, version: int) -> Create | SetData | Delete:
    path = path_of(pattern)
    if not entries:
        return Delete(path, version)
    return Create(path, encode_entries(entries)) if version < 0 else SetData(path, encode_entries(entries), version)


def _notification(pattern: Pattern) -> Create:
    path, data = notification_of(pattern)
    return Create(f"{path}/{paths.ACL_CHANGE_PREFIX}", data, sequential=True)
