"""The keys of a store.

    manifests/CLUSTER/TOPIC/TOPIC_ID/PARTITION.json
    intents/CLUSTER/TOPIC/TOPIC_ID/PARTITION.json
    data/CLUSTER/TOPIC_ID/PARTITION/NAME/FILE
    presence/CLUSTER/latest.json

Objects below `data` never change. A NAME is `LABEL-EPOCH-RANDOM`: a segment's base offset, `page` or `displaced`, and
the leader epoch of its writer.
"""

from __future__ import annotations

import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import NamedTuple
from urllib.parse import quote, unquote

from odradek.log.remote.store.interface import Store
from odradek.platform.chance import Chance

MANIFESTS, INTENTS, PRESENCE = "manifests", "intents", "presence"
PAGE, DISPLACED = "page", "displaced"
INDEX_FILE, SNAPSHOT_FILE, LIST_FILE = "index", "snapshot", "segments.json"

_NAME = re.compile(rf"(?:[0-9]{{20}}|{PAGE}|{DISPLACED})-([0-9]{{1,10}})-[0-9a-f]{{16}}")
_ID = re.compile(r"[A-Za-z0-9_-]{22}")
_MANIFEST = re.compile(rf"(?:{MANIFESTS}|{INTENTS})/([^/]+)/([^/]+)/({_ID.pattern})/(0|[1-9][0-9]{{0,9}})\.json")


class Place(NamedTuple):
    """One partition in a store."""

    cluster_id: str
    topic: str
    topic_id: bytes
    partition: int

    @property
    def manifest_key(self) -> str:
        return f"{manifests_prefix(self.cluster_id, self.topic)}{id_text(self.topic_id)}/{self.partition}.json"

    @property
    def intent_key(self) -> str:
        return INTENTS + self.manifest_key.removeprefix(MANIFESTS)

    @property
    def data_prefix(self) -> str:
        return f"{data_prefix(self.cluster_id, self.topic_id)}{self.partition}/"

    def key(self, name: str, file: str = "") -> str:
        """The key of a file of `name`; without a file, the prefix of all its files."""
        return f"{self.data_prefix}{name}/{file}"

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


def id_text(topic_id: bytes) -> str:
    """A topic id as Kafka prints it."""
    return urlsafe_b64encode(topic_id).decode().rstrip("=")


def _id_of(text: str) -> bytes:
    return urlsafe_b64decode(text + "==")


def _escaped(cluster_id: str) -> str:
    """Escape a cluster id for use in keys.

    An operator may have chosen any text. Percent-encoding with `=` leaves only characters that keys may have.
    """
    return quote(cluster_id, safe="").replace("~", "%7E").replace("%", "=")


def manifests_prefix(cluster_id: str, topic: str | None = None, kind: str = MANIFESTS) -> str:
    return f"{kind}/{_escaped(cluster_id)}/" + ("" if topic is None else f"{topic}/")


def data_prefix(cluster_id: str, topic_id: bytes | None = None) -> str:
    return f"data/{_escaped(cluster_id)}/" + ("" if topic_id is None else f"{id_text(topic_id)}/")


def presence_key(cluster_id: str) -> str:
    return f"{PRESENCE}/{_escaped(cluster_id)}/latest.json"


def part_file(number: int) -> str:
    return f"{number:05d}.log"


def new_name(label: int | str, leader_epoch: int, chance: Chance) -> str:
    """A name that was never used. `label` is a base offset, `PAGE` or `DISPLACED`."""
    text = label if isinstance(label, str) else f"{label:020d}"
    return f"{text}-{leader_epoch}-{chance.randbytes(8).hex()}"


def writer_epoch(name: str) -> int | None:
    """The leader epoch in a name; None if `new_name` did not create it."""
    match = _NAME.fullmatch(name)
    return None if match is None else int(match[1])


def base_offset_of(name: str) -> int | None:
    """The base offset in a name; None if it is not that of a segment."""
    return int(name[:20]) if _NAME.fullmatch(name) and name[0].isdigit() else None


def clusters(store: Store, below: str = "manifests/") -> list[str]:
    """The ids of the clusters that have manifests, or with `data/` other objects."""
    return sorted(unquote(name.replace("=", "%")) for name in store.folders(below))


def places(store: Store, cluster_id: str, topic: str | None = None, kind: str = MANIFESTS) -> list[Place]:
    """The partitions that have a manifest, or with `INTENTS` an intent, in order."""
    matches = filter(None, map(_MANIFEST.fullmatch, store.keys(manifests_prefix(cluster_id, topic, kind))))
    return sorted(Place(cluster_id, match[2], _id_of(match[3]), int(match[4])) for match in matches)


def topics_with_data(store: Store, cluster_id: str) -> set[bytes]:
    """The ids of the topics that have objects below `data`."""
    return {_id_of(name) for name in store.folders(data_prefix(cluster_id)) if _ID.fullmatch(name)}
