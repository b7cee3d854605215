"""The object by which two clusters with one id, such as an original and its copy, notice each other in a store."""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.remote.manifest_format import decode_checked, encode_checked
from odradek.log.remote.store.interface import Damaged, NotFound, Store
from odradek.log.remote.store.layout import presence_key


class Presence(NamedTuple):
    """What the broker that started last has written. `broker/tiering/twins.py` has the rules."""

    token: str
    """A random text, which only the ZooKeeper of that broker's cluster has."""
    has_twin: bool = False
    """A broker has found the token of another cluster. Both keep still until an operator deletes the object."""


def load_presence(store: Store, cluster_id: str) -> tuple[Presence, str] | None:
    """Reads the object and its version; None if there is none. Raises `StoreError`."""
    key = presence_key(cluster_id)
    try:
        stored = store.get(key)
    except NotFound:
        return None
    content = decode_checked(stored.data, key)
    try:
        return Presence(*(content[name] for name in Presence._fields)), stored.version
    except KeyError as error:
        raise Damaged(f"{key} lacks {error}") from None


def save_presence(store: Store, cluster_id: str, presence: Presence, version: str | None) -> str:
    """Replaces the object that has `version`, and returns the new one. Raises `Conflict` and `StoreError`."""
    return store.replace(presence_key(cluster_id), encode_checked(presence._asdict()), version)


def is_contested(store: Store, cluster_id: str) -> bool:
    """Whether brokers keep still because of the object, which they also do if it is damaged. Raises `StoreError`."""
    try:
        found = load_presence(store, cluster_id)
    except Damaged:
        return True
    return found is not None and found[0].has_twin


def end_contest(store: Store, cluster_id: str) -> None:
    """Lets the brokers go on. Each rewrites its presence, so twins that both still run notice each other again."""
    store.delete([presence_key(cluster_id)])
