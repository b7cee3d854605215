"""What the leaders of a partition have decided and seen. Nothing is deleted from the store unless this names it.

It is an object of its own, so that it outlasts a manifest that is lost or copied back, and so that earlier releases,
which take an unknown field of a manifest for damage, never read it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.remote.manifest import UNCLAIMED, Manifest
from odradek.log.remote.manifest_format import decode_checked, encode_checked
from odradek.log.remote.store.interface import Damaged, NotFound, Store, StoreError
from odradek.log.remote.store.layout import Place, id_text

TIERED = "remote.storage.enable"


class Contradiction(StoreError):
    """The store works, and contradicts the log or the settings. The message says what an operator can do."""


class Hole(NamedTuple):
    """Offsets that an operator has given up. Nothing else tells them from those that compaction has emptied."""

    start: int
    stop: int
    segment: str
    """The one that spans them; empty if they follow the manifest's end."""

    @classmethod
    def of(cls, manifest: Manifest, offsets: range) -> Hole:
        spanning = manifest.segment_at(offsets.stop - 1)
        return cls(offsets.start, offsets.stop, "" if spanning is None else spanning.name)


class Divergence(NamedTuple):
    """Where a leader's log parts from the store. An election does not change it; another history of either does."""

    offset: int
    log_epoch: int | None
    """Of the leader's record at that offset, or of its last one."""
    last_segment: str
    """Of the manifest."""


@dataclass(frozen=True)
class Intent:
    """What a partition's leaders are uploading, have doomed, and have last committed.

    Names are doomed before the manifest drops them. The manifest's position is noted after its commit.
    """

    serial: int = 0
    """Rises with each write, so that no version of the object recurs."""
    revision: int = 0
    """This and the next five are those of the last manifest that is known to have been committed."""
    leader_epoch: int = UNCLAIMED
    log_start_offset: int = 0
    end_offset: int = 0
    partition_count: int = 1
    configs: Mapping[str, str] = field(default_factory=dict)
    uploads: tuple[str, ...] = ()
    """Begun, and not known to be committed."""
    doomed: tuple[str, ...] = ()
    """To be deleted: expired, replaced and abandoned segments."""
    given_up_below: int = 0
    """The highest end offset that a manifest had when it was cut or emptied."""
    divergence: Divergence | None = None
    """What a leader waits with, until one has aligned the manifest."""
    may_displace: bool = False
    """An operator lets a leader that finds exactly that divergence replace the store's records."""
    generation: int = 0
    """Of `settings`. ZooKeeper has this number or a higher one, unless it has gone back."""
    settings: Mapping[str, str] = field(default_factory=dict)
    doubted: Mapping[str, str] | None = None
    """The settings of a ZooKeeper that has gone back. Nothing is deleted until they are accepted."""
    is_accepted: bool = False
    doubted_below: int = 0
    """Doubted settings may have moved a replica's log start offset up to here."""
    partly_displaced: tuple[str, ...] = ()
    """The lists of displaced segments whose last one stays in the manifest, because the start has moved into it."""
    holes: tuple[Hole, ...] = ()

    def after(self, manifest: Manifest) -> Intent:
        """Return the intent as it is once `manifest` is committed."""
        listed = manifest.names
        return replace(
            self,
            revision=manifest.revision,
            leader_epoch=manifest.leader_epoch,
            log_start_offset=manifest.log_start_offset,
            end_offset=manifest.end_offset,
            partition_count=manifest.partition_count,
            configs=manifest.configs,
            uploads=tuple(name for name in self.uploads if name not in listed),
            doomed=tuple(name for name in self.doomed if name not in listed),
            # A hole at either end is over once a segment covers it.
            holes=tuple(hole for hole in self.holes if hole.segment or manifest.segment_at(hole.stop - 1) is None),
        )

    def abandoning_uploads(self) -> Intent:
        return replace(self, uploads=(), doomed=(*self.doomed, *self.uploads))

    def holes_in(self, manifest: Manifest) -> Iterator[range]:
        """Yield the offsets that were given up, and have neither expired nor been uploaded again."""
        for hole in self.holes:
            left = range(max(hole.start, manifest.log_start_offset if hole.segment else manifest.end_offset), hole.stop)
            if left and Hole.of(manifest, left).segment == hole.segment:
                yield left

    def holes_from(self, manifest: Manifest, start: int) -> list[range]:
        """What a log from offset `start` on has of the holes inside the manifest, and of one at its front."""
        first = manifest.log_start_offset
        front = [hole for hole in self.holes if not hole.segment and hole.stop == first and manifest.segments]
        inside = [each for each in self.holes_in(manifest) if each.stop <= manifest.end_offset]
        holes: list[Hole | range] = [*front, *inside]
        return [left for each in holes if (left := range(max(each.start, start), each.stop))]

    def with_holes(self, manifest: Manifest, given_up: Sequence[range]) -> Intent:
        return replace(self, holes=tuple(sorted({Hole.of(manifest, each) for each in given_up})))

    def lacks_uploads_of(self, manifest: Manifest) -> bool:
        """Whether it has been lost or has gone back, or a leader of a release without intents has uploaded."""
        last = manifest.segments[-1:]
        return any(each.end_offset > self.end_offset and each.name not in self.uploads for each in last)

    def doubting(self) -> Intent:
        """Return the intent with its settings doubted, for when nothing tells whether ZooKeeper's are the latest."""
        return replace(self, doubted={}, is_accepted=False)

    @property
    def allows_untiered(self) -> bool:
        """Whether the settings are not doubted, and the last ones do not have the topic tiered."""
        return self.doubted is None and self.settings.get(TIERED) != "true"

    def is_ahead_of(self, manifest: Manifest | None) -> bool:
        """Whether the manifest has been lost, or replaced by an earlier one."""
        return (0 if manifest is None else manifest.revision) < self.revision


class Recorded(NamedTuple):
    """An intent, and the version of its object; None if there is none."""

    intent: Intent
    version: str | None


def load_intent(store: Store, place: Place) -> Recorded:
    """Read a partition's intent, or an empty one if it has none.

    Fields of later releases are ignored. Raises `StoreError`.
    """
    key = place.intent_key
    try:
        stored = store.get(key)
    except NotFound:
        return Recorded(Intent(), None)
    content = decode_checked(stored.data, key)
    if content.get("key") != key:
        raise Damaged(f"{key} belongs to another partition")
    known = {each.name: content[each.name] for each in fields(Intent) if each.name in content}
    intent = Intent(**known)
    if intent.divergence is not None:
        intent = replace(intent, divergence=Divergence._make(intent.divergence))
    intent = replace(
        intent,
        uploads=tuple(intent.uploads),
        doomed=tuple(intent.doomed),
        partly_displaced=tuple(intent.partly_displaced),
        holes=tuple(map(Hole._make, intent.holes)),
    )
    return Recorded(intent, stored.version)


def intent_if_intact(store: Store, place: Place) -> Intent:
    """Read a partition's intent for a reader, which takes a damaged one as empty. Raises `StoreError`."""
    try:
        return load_intent(store, place).intent
    except Damaged:
        return Intent()


def save_intent(store: Store, place: Place, intent: Intent, version: str | None) -> Recorded:
    """Replace the intent that has `version`, or create it. Raises `Conflict` and `StoreError`."""
    intent = replace(intent, serial=intent.serial + 1)
    content = {each.name: getattr(intent, each.name) for each in fields(intent)}
    data = encode_checked({**content, "configs": dict(intent.configs), "key": place.intent_key})
    return Recorded(intent, store.replace(place.intent_key, data, version))


DECIDING = ("cleanup.policy", TIERED, "retention.bytes", "retention.ms")


def deciding_settings(config: LogConfig) -> dict[str, str]:
    """The values that decide what is deleted from the store, whether the topic or the broker sets them."""
    config = config.after_leaving_store or config
    policy, is_tiered = ",".join(sorted(config.cleanup_policy)), str(config.remote_storage_enable).lower()
    return dict(zip(DECIDING, (policy, is_tiered, str(config.retention_bytes), str(config.retention_ms)), strict=True))


def changes_of(intent: Intent) -> str:
    """How the doubted settings differ from the last ones that the store has seen."""
    changed = [
        f"{key} is {value}, and was {intent.settings.get(key, 'not recorded')}"
        for key, value in sorted((intent.doubted or {}).items())
        if intent.settings.get(key) != value
    ]
    return "; ".join(changed) or "the retention settings are as before"


def command_for(verb: str, place: Place) -> str:
    """The command that ends a `Contradiction`, apart from the options for the store."""
    chosen = f"--topic-id={id_text(place.topic_id)} --partition {place.partition}"
    return f"`odradek remote {verb} {place.topic} {chosen}`"


def accept_settings(store: Store, place: Place, recorded: Recorded) -> None:
    """Let the leader delete by the doubted settings of `recorded`. Raises `Conflict` and `StoreError`."""
    save_intent(store, place, replace(recorded.intent, is_accepted=True), recorded.version)


def allow_displacing(store: Store, place: Place, shown: Divergence | None = None) -> bool:
    """End the recorded divergence in favour of the leader. False if there is none, or another one than `shown`.

    Raises `StoreError`.
    """
    intent, version = load_intent(store, place)
    if intent.divergence is None or shown not in (None, intent.divergence):
        return False
    save_intent(store, place, replace(intent, may_displace=True), version)
    return True
