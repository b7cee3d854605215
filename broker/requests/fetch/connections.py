"""The reader of a client without sessions, such as librdkafka: it is what the connection's last request asked for.

Each request and each response name all partitions. A row that has not changed is found by its hash, and its part of
the response is kept, so that no step of the interpreter is repeated for such a partition.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import count, groupby
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.requests.fetch.cached_partitions import CachedPartition, Topic
from odradek.broker.requests.fetch.parsing import FIRST_VERSION_WITH_TOPIC_IDS, FetchSpec
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.broker.requests.fetch.responses import Layout, Member, encode_empty
from odradek.network.protocol.codec.rows import Row

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

_ENCODED: Final = attrgetter("encoded")
_TOPIC: Final = attrgetter("topic")
_new: Final = tuple.__new__


class ConnectionReader(ClientReader):
    """The reader of a connection's fetches without a session.

    One that finds no room is closed, so the next fetch of its connection reads everything.
    """

    def __init__(self, broker: BrokerContext) -> None:
        super().__init__(broker)
        self._counted = 0
        self._places: dict[CachedPartition, int] = {}
        """In the order of the request."""
        self._runs: list[tuple[Topic, int]] = []
        """Each topic, and how many of the places in a row belong to it."""

    def begin(self) -> bool:
        """Take the reader for a fetch. If it is busy or closed, close it and return False."""
        if not self.is_busy:
            self.is_busy = True
            if not self.is_closed:
                return True
            self.end()
        self.close()
        return False

    def apply(self, asked: FetchSpec, names: Mapping[bytes, str]) -> None:
        """Make the reader's partitions those that the request names.

        As in Kafka, a partition that is named twice keeps its first place and its last row.
        """
        by_id, order = asked.version >= FIRST_VERSION_WITH_TOPIC_IDS, []
        runs: list[tuple[Topic, int]] = []
        for name, topic_id, rows in asked.topics:
            key = names.get(topic_id) if by_id else name, topic_id
            if (topic := self.topics.get(key)) is None:
                topic = self.topics[key] = Topic(*key)
                self._judged = None
            found: list[Any] = list(map(topic.by_row.get, rows))
            at = -1
            for _ in range(found.count(None)):
                at = found.index(None, at + 1)
                found[at] = self._put_row(topic, rows[at])
            order += found
            if runs and runs[-1][0] is topic:
                runs[-1] = topic, runs[-1][1] + len(found)
            elif found:
                runs.append((topic, len(found)))
        places = self._places = dict(zip(order, count()))
        if len(places) < len(order):
            places = self._places = dict(zip(places, count()))
            runs = [(topic, len(list(alike))) for topic, alike in groupby(places, _TOPIC)]
            for each, row in zip(order, (row for _, _, rows in asked.topics for row in rows), strict=True):
                self._put_row(each.topic, row)
        self._runs = runs
        if len(places) < self.size:
            for each in [each for each in self.all_wanted() if each not in places]:
                self.drop(each)
        if self.size != self._counted:
            self._counted = self.size
            if not self.broker.fetch_bounds.resize(self, self.size):
                self.close()

    def _put_row(self, topic: Topic, row: Row) -> CachedPartition:
        index, *_ = row
        if (known := topic.wanted.get(index)) is not None:
            topic.by_row.pop(known.row, None)
        wanted = topic.by_row[row] = self.put(topic, row)
        return wanted

    def in_order(self, subscriptions: list[CachedPartition]) -> list[CachedPartition]:
        places = self._places
        return sorted(subscriptions, key=lambda each: places.get(each, 0))

    def respond_to(self, members: list[Member]) -> None:
        found, responses, places, outcomes = self.found, self.responses, self._places, []
        for outcome in found.items():
            each, result = outcome
            if result.basis is None:
                outcomes.append(outcome)
            else:
                each.result, each.encoded = result, encode_empty(responses.version, each, result)
        layout = None
        if self.refused or responses.is_old:  # the refused come first, and an old consumer may be refused any other
            outcomes = [(each, self.refused[each]) for each in places if each in self.refused]
            outcomes += [(each, found.get(each) or each.result) for each in places if each not in self.refused]
        else:
            layout = _new(Layout, (self._runs, list(map(_ENCODED, places)), places))
        self.found = {}
        self.end()
        responses.respond(members, outcomes, len(places), layout)

    def dispose(self) -> None:
        super().dispose()
        self._places, self._runs = {}, []
        self.broker.fetch_bounds.resize(self, 0)
