"""Client side of incremental fetch sessions (KIP-227): what a follower remembers of its session with a leader."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.codec.rows import Row
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID

logger = logging.getLogger("broker.replication.follower.session")

INITIAL_EPOCH = 0
_MAX_EPOCH = 2**31 - 1
_FIRST_VERSION_WITH_TOPIC_IDS = 13
_LAST_VERSION_WITH_NAMES = 12
_NO_HIGH_WATERMARK: Final = 2**63 - 1
_new: Final = tuple.__new__


class Answer(NamedTuple):
    """The row of a partition in a Fetch response."""

    partition_index: int = 0
    error_code: int = 0
    high_watermark: int = 0
    last_stable_offset: int = -1
    log_start_offset: int = -1
    diverging_epoch: tuple[int, int] | None = None
    current_leader: Row | None = None
    snapshot_id: Row | None = None
    aborted_transactions: Any = ()
    preferred_read_replica: int = -1
    records: Any = None


class FetchSessionClient:
    """A follower's side of one fetch session. Not thread-safe: one fetcher thread owns it."""

    def __init__(self, name: str) -> None:
        self._name = name
        self.id = 0
        self.epoch = INITIAL_EPOCH
        self._partitions: dict[TopicPartition, FetchPartitionData] = {}
        self._of_id: Counter[bytes] = Counter()
        self.names: dict[bytes, str] = {}
        """Topic names by id, for the answer."""

    @property
    def partitions(self) -> Mapping[TopicPartition, FetchPartitionData]:
        """Everything that is in the session, or in the full request."""
        return self._partitions

    def advance(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition], version: int
    ) -> tuple[list[Row], list[Row], int]:
        """The rows of the topics that the next request names and forgets, and the version to send it in.

        `changed` are all partitions in which `wanted` differs from the call before. Without a topic id for every
        partition the version falls to the last one that uses names.
        """
        if self.epoch == INITIAL_EPOCH:
            self._partitions, self._of_id, self.names, changed = {}, Counter(), {}, wanted
        named: dict[tuple[str, bytes], Row] = {}
        forgotten: dict[tuple[str, bytes], list[int]] = {}
        for tp in changed:
            item, known = wanted.get(tp), self._partitions.get(tp)
            if item == known:
                continue
            name, number = tp
            if known is not None and (item is None or known.topic_id != item.topic_id):
                self._drop(tp, known)
                if item is None or known.topic_id != ZERO_UUID:
                    forgotten.setdefault((name, known.topic_id), []).append(number)
                known = None
            if item is not None:
                topic_id, offset, start, max_bytes, epoch, last_epoch = self._partitions[tp] = item
                if known is None:
                    self._of_id[topic_id] += 1
                    self.names[topic_id] = name
                row = number, epoch, offset, last_epoch, start, max_bytes, ZERO_UUID, _NO_HIGH_WATERMARK
                named.setdefault((name, topic_id), (name, topic_id, []))[2].append(row)
        if ZERO_UUID in self._of_id and version >= _FIRST_VERSION_WITH_TOPIC_IDS:
            version = _LAST_VERSION_WITH_NAMES
        return [*named.values()], [(*key, numbers) for key, numbers in forgotten.items()] if forgotten else [], version

    def _drop(self, tp: TopicPartition, item: FetchPartitionData) -> None:
        del self._partitions[tp]
        self._of_id[item.topic_id] -= 1
        if not self._of_id[item.topic_id]:
            del self._of_id[item.topic_id], self.names[item.topic_id]

    def follow(self, response: Row, version: int) -> dict[TopicPartition, Answer]:
        """Follow the session from a response. Returns its partitions, or none if they must not be used."""
        throttle_ms, error_code, session_id, topics, _ = response
        if error_code:
            error = ErrorCode.of(error_code)
            logger.info("%s: fetch session %d ended with %s", self._name, self.id, error.name)
            self._restart(0 if error is ErrorCode.FETCH_SESSION_ID_NOT_FOUND else self.id)
            if error is ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR:
                raise ApiError(error)
            return {}
        answers: dict[TopicPartition, Answer] = {}
        for name, topic_id, rows in topics:
            known_name = self.names.get(topic_id) if version >= _FIRST_VERSION_WITH_TOPIC_IDS else name
            for row in rows:
                answers[_new(TopicPartition, (known_name, row[0]))] = _new(Answer, row)
        if self.epoch == INITIAL_EPOCH:
            if answers.keys() != self._partitions.keys():
                if answers or throttle_ms <= 0:
                    logger.warning("%s: the full fetch response does not match the requested partitions", self._name)
                self._restart(0)
                return {}
            self.id = session_id
        elif not answers.keys() <= self._partitions.keys():
            logger.warning("%s: the fetch response contains partitions that are not in the session", self._name)
            self._restart(self.id)
            return {}
        if session_id == 0:
            self._restart(0)
        else:
            self.epoch = 1 if self.epoch == _MAX_EPOCH else self.epoch + 1
        return answers

    def on_failure(self) -> None:
        """The request got no answer: close the session with the next one, and ask for a new one."""
        self._restart(self.id)

    def _restart(self, session_id: int) -> None:
        self.id = session_id
        self.epoch = INITIAL_EPOCH
