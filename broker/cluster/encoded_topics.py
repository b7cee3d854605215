"""Keeps each topic's part of a Metadata response, with its encoding, until it changes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from odradek.network.protocol.fields import array
from odradek.network.protocol.message import Message
from odradek.network.protocol.messages.metadata import MetadataResponse, MetadataResponseTopic


class _Alone(Message, versions=(0, MetadataResponse.MAX_VERSION), flexible=MetadataResponse.FLEXIBLE_VERSION):
    topics: list[MetadataResponseTopic] = array(MetadataResponseTopic)


class KeptTopic(NamedTuple):
    """A topic of a Metadata response, with its encoding.

    Responses share `topic`, so nobody may change it. `source` is the snapshot's dict of the topic's partitions.
    """

    source: object
    topic: MetadataResponseTopic
    encoded: bytes


def keep(source: object, topic: MetadataResponseTopic, version: int) -> KeptTopic:
    data = _Alone(topics=[topic]).encode(version)
    # Without the array's length, and the tagged fields after it.
    return KeptTopic(source, topic, data[1:-1] if version >= _Alone.FLEXIBLE_VERSION else data[4:])


class EncodedTopics:
    """The cache of encoded topics for Metadata responses.

    Lock-free: each step is one operation on a dict, and a thread that loses a race only encodes a topic again.
    """

    def __init__(self) -> None:
        self._views: dict[tuple[str, int], tuple[Mapping[int, object], int, dict[str, KeptTopic]]] = {}

    def view(
        self, listener: str, version: int, brokers: Mapping[int, object], layout: int, exists: Callable[[str], bool]
    ) -> dict[str, KeptTopic]:
        """What is kept while these brokers are live, by name. The caller checks `source` and the id, and adds to it."""
        known_brokers, known_layout, kept = self._views.get((listener, version), ({}, layout, {}))
        if known_brokers is not brokers or known_layout != layout:
            if known_brokers != brokers:
                kept = {}
            elif known_layout != layout:
                kept = {name: each for name, each in kept.copy().items() if exists(name)}
            self._views[listener, version] = brokers, layout, kept
        return kept
