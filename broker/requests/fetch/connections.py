"""The reader of a client without sessions, such as librdkafka: it is what the connection's last request asked for.

Each request and each response name all partitions. A row that has not changed is recognized by its bytes, and its part
of the response is kept, so that no step of the interpreter is repeated for such a partition.
"""

from __future__ import annotations

from itertools import count
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication.results import FetchPartitionData
from odradek.broker.requests.fetch.readers import ClientReader, Topic, Wanted
from odradek.broker.requests.fetch.responses import Member
from odradek.broker.requests.fetch.rows import ROW_VERSION, split, unpack
from odradek.broker.requests.fetch.wire import FIRST_ENCODED_VERSION, Asked, Frame, encode_empty

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

_ENCODED: Final = attrgetter("encoded")
_new: Final = tuple.__new__


class ConnectionReader(ClientReader):
    """One that finds no room is closed, so the next fetch of its connection reads everything."""

    def __init__(self, broker: BrokerContext) -> None:
        super().__init__(broker)
        self._counted = 0
        self._places: dict[Wanted, int] = {}
        """In the order of the request."""
        self._runs: list[tuple[Any, int]] = []

    def begin(self) -> bool:
        """Take it for a fetch. If that is not possible, it is closed."""
        if not self.is_busy:
            self.is_busy = True
            if not self.is_closed:
                return True
            self.end()
        self.close()
        return False

    def apply(self, asked: Asked) -> None:
        """As in Kafka, a partition that is named twice keeps its first place and its last row."""
        is_old, order, runs = asked.version < ROW_VERSION, [], []
        for name, topic_id, block in asked.topics:
            if (topic := self.topics.get((name, topic_id))) is None:
                topic = self.topics[name, topic_id] = Topic(name, topic_id)
                self._judged = None
            if (only := topic.by_row.get(block)) is not None:
                found: list[Any] = [only]
            else:
                rows, at = split(block, is_old), -1
                found = list(map(topic.by_row.get, rows))
                for _ in range(found.count(None)):
                    at = found.index(None, at + 1)
                    found[at] = self._put_row(topic, rows[at], is_old)
            order += found
            runs.append((topic, len(found)))
        places = self._places = dict(zip(order, count()))
        if len(places) < len(order):
            places = self._places = dict(zip(places, count()))
            runs = [(each.topic, 1) for each in places]
            for name, topic_id, block in asked.topics:
                for row in split(block, is_old):
                    self._put_row(self.topics[name, topic_id], row, is_old)
        self._runs = runs
        if len(places) < self.size:
            for each in [each for each in self.all_wanted() if each not in places]:
                self.drop(each)
        if self.size != self._counted:
            self._counted = self.size
            if not self.broker.fetch_bounds.resize(self, self.size):
                self.close()

    def _put_row(self, topic: Topic, row: bytes, is_old: bool) -> Wanted:
        ((number, epoch, offset, last_epoch, start, most),) = unpack(row, is_old)
        wanted = self.put(topic, number, _new(FetchPartitionData, (topic.id, offset, start, most, epoch, last_epoch)))
        topic.by_row.pop(wanted.row, None)
        wanted.row, topic.by_row[row] = row, wanted
        return wanted

    def in_order(self, subscriptions: list[Wanted]) -> list[Wanted]:
        places = self._places
        return sorted(subscriptions, key=lambda each: places.get(each, 0))

    def respond_to(self, members: list[Member]) -> None:
        found = self.found
        responses, places, outcomes = self.responses, self._places, []
        is_plain = not (self.refused or responses.is_old) and responses.version >= FIRST_ENCODED_VERSION
        for outcome in found.items():
            each, result = outcome
            if result.basis is not None:
                each.result = result
                each.encoded = encode_empty(responses.version, each.key[2], result) if not responses.is_old else b""
            else:
                outcomes.append(outcome)
                if result.error or result.diverging_epoch:
                    is_plain = False
        frame = None
        if is_plain:
            if len(outcomes) > 1:
                outcomes.sort(key=lambda outcome: places[outcome[0]])
            frame = Frame(self._runs, list(map(_ENCODED, places)), places)
        else:
            outcomes = [(each, self.refused[each]) for each in places if each in self.refused]
            outcomes += [(each, found.get(each) or each.result) for each in places if each not in self.refused]
        entries, self.found = [each.entry for each, _ in outcomes] if responses.is_old else (), {}
        self.end()
        responses.respond(members, outcomes, len(places), frame, entries)

    def dispose(self) -> None:
        super().dispose()
        self._places, self._runs = {}, []
        self.broker.fetch_bounds.resize(self, 0)
