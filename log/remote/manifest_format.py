"""Manifests as objects: JSON with a format version and a CRC-32C.

A manifest lists its newest segments itself. Older ones move to pages, which never change, so that the size of a commit
does not grow with the partition.
"""

from __future__ import annotations

import json
from dataclasses import fields, replace
from itertools import pairwise
from typing import Any, NamedTuple

from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.records.checksum import crc32c
from odradek.log.remote.manifest import Manifest, Page, Segment
from odradek.log.remote.store.interface import Damaged, NotFound, Store
from odradek.log.remote.store.layout import DISPLACED, LIST_FILE, PAGE, Place, new_name, writer_epoch
from odradek.platform.chance import Chance

FORMAT = 1
PAGE_SEGMENTS = 256
_ATTEMPTS = 3


class Loaded(NamedTuple):
    """A manifest and the version of its object."""

    manifest: Manifest
    version: str


def load(store: Store, place: Place, previous: Manifest | None = None) -> Loaded | None:
    """Read a manifest; None if there is none. Pages that `previous` has are not read again. Raises `StoreError`."""
    for _ in range(_ATTEMPTS):
        try:
            stored = store.get(place.manifest_key)
        except NotFound:
            return None
        root = _decode_manifest(stored.data, place, place.manifest_key)
        try:
            paged = _paged_segments(store, place, root, previous)
        except NotFound as error:
            missing = error  # retention may have replaced the manifest meanwhile
            continue
        return Loaded(_checked(replace(root, segments=(*paged, *root.segments)), place.manifest_key), stored.version)
    raise Damaged(f"a page of {place.manifest_key} is missing: {missing}")


def save(store: Store, place: Place, manifest: Manifest, version: str | None, chance: Chance) -> Loaded:
    """Replace the manifest that has `version`, or create it. Raises `Conflict` and `StoreError`."""
    _checked(manifest, place.manifest_key)
    first = manifest.position_of(manifest.pages[-1].end_offset) if manifest.pages else 0
    while len(manifest.segments) - first > PAGE_SEGMENTS:
        listed = manifest.segments[first : first + PAGE_SEGMENTS]
        name, data = new_name(PAGE, max(manifest.leader_epoch, 0), chance), encode_checked({"segments": listed})
        store.put(place.key(name, LIST_FILE), data)
        manifest = replace(manifest, pages=(*manifest.pages, Page(name, listed[-1].end_offset, crc32c(data))))
        first += PAGE_SEGMENTS
    data = _encode_manifest(replace(manifest, segments=manifest.segments[first:]), place)
    return Loaded(manifest, store.replace(place.manifest_key, data, version))


def save_displaced(store: Store, place: Place, name: str, manifest: Manifest) -> None:
    """Keep a manifest of the segments that a leader is about to drop, under a new name with the label `DISPLACED`."""
    store.put(place.key(name, LIST_FILE), _encode_manifest(replace(manifest, pages=()), place))


def load_displaced(store: Store, place: Place, names: list[str] | None = None) -> dict[str, Manifest]:
    """What `save_displaced` has kept, by name. `names` is the listing of the partition's data, if it is known."""
    found = {}
    for name in store.folders(place.data_prefix) if names is None else names:
        if name.startswith(DISPLACED) and writer_epoch(name) is not None:
            key = place.key(name, LIST_FILE)
            try:
                found[name] = _checked(_decode_manifest(store.get(key).data, place, key), key)
            except NotFound:
                continue
    return found


def _paged_segments(store: Store, place: Place, root: Manifest, previous: Manifest | None) -> list[Segment]:
    if previous is None or previous.log_start_offset > root.log_start_offset:
        previous = Manifest()
    known = set(previous.pages)
    segments: list[Segment] = []
    start = root.log_start_offset
    for page in root.pages:
        if page in known:
            segments += previous.segments[previous.position_of(start) : previous.position_of(page.end_offset)]
        else:
            segments += (each for each in _read_page(store, place, page) if each.end_offset > start)
        start = page.end_offset
    return segments


def _read_page(store: Store, place: Place, page: Page) -> list[Segment]:
    key = place.key(page.name, LIST_FILE)
    data = store.get(key).data
    if crc32c(data) != page.checksum:
        raise Damaged(f"{key} has a wrong checksum")
    return [Segment(*row) for row in decode_checked(data, key)["segments"]]


def _checked(manifest: Manifest, key: str) -> Manifest:
    segments = manifest.segments
    if segments and not segments[0].base_offset <= manifest.log_start_offset < segments[0].end_offset:
        raise Damaged(f"{key}: the first segment does not hold the log start offset")
    if any(one.end_offset != following.base_offset for one, following in pairwise(segments)):
        raise Damaged(f"{key}: the segments are not contiguous")
    return manifest


def _encode_manifest(manifest: Manifest, place: Place) -> bytes:
    content = {each.name: getattr(manifest, each.name) for each in fields(manifest)}
    return encode_checked({**content, "configs": dict(manifest.configs), "key": place.manifest_key})


def _decode_manifest(data: bytes, place: Place, key: str) -> Manifest:
    content = decode_checked(data, key)
    if content.pop("key", None) != place.manifest_key:
        raise Damaged(f"{key} belongs to another partition")
    try:
        for name, kind in (("segments", Segment), ("epochs", EpochEntry), ("pages", Page)):
            content[name] = tuple(kind(*row) for row in content[name])
        return Manifest(**content)
    except (KeyError, TypeError) as error:
        raise Damaged(f"{key} is not a manifest: {error}") from None


def _canonical(content: object) -> bytes:
    return json.dumps(content, sort_keys=True, separators=(",", ":")).encode()


def encode_checked(content: dict[str, Any]) -> bytes:
    body = _canonical(content)
    return b'{"format":%d,"crc32c":%d,"content":%b}' % (FORMAT, crc32c(body), body)


def decode_checked(data: bytes, key: str) -> dict[str, Any]:
    try:
        envelope = json.loads(data)
        if envelope["format"] != FORMAT:
            raise Damaged(f"{key} has format {envelope['format']!r}; this release reads format {FORMAT}")
        if crc32c(_canonical(envelope["content"])) != envelope["crc32c"]:
            raise Damaged(f"{key} has a wrong checksum")
        return dict(envelope["content"])
    except (ValueError, KeyError, TypeError, RecursionError):
        raise Damaged(f"{key} is not valid JSON of the expected form") from None
