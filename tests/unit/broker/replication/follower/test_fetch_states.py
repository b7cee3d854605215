"""A fetcher that looks at what has changed asks for the same as one that looks at everything."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest

from odradek.broker.replication.follower.fetch_states import (
    LOOK_AT_ALL_MS,
    FetchPhase,
    FetchStates,
    NextFetch,
    PartitionFetchState,
)
from odradek.broker.replication.follower.session import Answer, FetchSessionClient
from odradek.broker.replication.results import FetchPartitionData
from odradek.broker.requests.fetch_session_cache import PartitionKey
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.protocol.uuids import ZERO_UUID

Session = dict[PartitionKey, FetchPartitionData]
VERSION = 17
PLACES = [TopicPartition(f"topic-{number // 4}", number % 4) for number in range(12)]


class Fetcher:
    """The states of a fetcher, its log starts, and what it asks for."""

    def __init__(self) -> None:
        self.states = FetchStates()
        self.wanted = NextFetch(self.states, self.item, lambda: self.is_throttled)
        self.log_starts = dict.fromkeys(PLACES, 0)
        self.now = 0
        self.is_throttled = False

    def item(self, tp: TopicPartition, state: PartitionFetchState, now_ms: int) -> FetchPartitionData | None:
        if not state.is_ready(now_ms) or (self.is_throttled and not state.is_replica_in_sync):
            return None
        return FetchPartitionData(state.topic_id, state.fetch_offset, self.log_starts[tp], 1, 1)

    def everything(self) -> dict[TopicPartition, FetchPartitionData]:
        found = {tp: self.item(tp, state, self.now) for tp, state in self.states.items()}
        return {tp: item for tp, item in found.items() if item is not None}

    def happens(self, chance: random.Random, with_ids: bool) -> None:
        tp = chance.choice(PLACES)
        state = self.states.get(tp)
        event = chance.choice(["add", "remove", "data", "delay", "truncate", "time", "throttle"])
        if event == "add" and state is None:
            # A topic that was deleted and made again has another id.
            topic_id = bytes([len(tp.topic), chance.randrange(2), *tp.topic.encode()[-1:]]).ljust(16, b"x")
            known = [each.topic_id for place, each in self.states.items() if place.topic == tp.topic]
            topic_id = known[0] if known else topic_id
            self.states[tp] = PartitionFetchState(
                topic_id if with_ids else ZERO_UUID, 0, None, 1, 0, FetchPhase.FETCHING
            )
        elif event == "remove" and state is not None:
            self.states.pop(tp)
        elif event == "data" and state is not None:
            self.states.put_last(tp, state.with_(fetch_offset=state.fetch_offset + 1, lag=chance.randrange(2)))
        elif event == "delay" and state is not None:
            self.states.put_last(tp, state.with_(delay_until_ms=self.now + 20))
        elif event == "truncate" and state is not None:
            is_fetching = state.state is FetchPhase.FETCHING
            self.states[tp] = state.with_(state=FetchPhase.TRUNCATING if is_fetching else FetchPhase.FETCHING)
        elif event == "throttle":
            self.is_throttled = not self.is_throttled
        elif event == "time":
            self.now += 10


@pytest.mark.parametrize("with_ids", [True, False])
@pytest.mark.parametrize("seed", range(4))
def test_the_leader_s_session_is_what_is_wanted(seed: int, with_ids: bool) -> None:
    chance, fetcher, client = random.Random(seed), Fetcher(), FetchSessionClient("follower")
    session: Session | None = None
    for _ in range(600):
        for _ in range(chance.randrange(4)):
            fetcher.happens(chance, with_ids)
        if any(state.state is not FetchPhase.FETCHING for state in fetcher.states.values()):
            assert not fetcher.wanted.is_settled
        fetcher.wanted.update(fetcher.now)
        assert fetcher.wanted.partitions == fetcher.everything()
        assert {tp for tp, state in fetcher.states.items() if not state.is_ready(fetcher.now)} <= {
            tp for tp, _ in fetcher.wanted.unsettled()
        }
        if not fetcher.wanted.partitions:
            continue
        wanted = dict(fetcher.wanted.partitions)
        topics, forgotten, version = client.advance(wanted, fetcher.wanted.take_changes(), VERSION)
        row = None, -1, None, 0, 0, 0, 0, client.id, client.epoch, topics, forgotten, ""
        request = FetchRequest.decode(FetchRequest.encode_rows[version](row), version)
        assert version == (VERSION if with_ids else 12)
        if chance.random() < 0.05:
            client.on_failure()  # the connection breaks, before or after the leader has seen it
            session = None if chance.random() < 0.5 else session
            continue
        session = _apply(session, request, with_ids)
        assert session == {_key(tp, item, with_ids): item for tp, item in wanted.items()}
        assert client.partitions == wanted
        if with_ids:
            assert client.names == {item.topic_id: tp.topic for tp, item in wanted.items()}
        answered = [(name, of, [Answer(each[0]) for each in rows]) for name, of, rows in topics]
        answers = client.follow((0, 0, 5, answered, ()), version)
        assert client.epoch == request.session_epoch + 1
        assert answers.keys() == {(name, each[0]) for name, _, rows in topics for each in rows}


def test_what_nobody_tells_of_is_seen_after_a_while() -> None:
    fetcher = Fetcher()
    fetcher.states[PLACES[0]] = PartitionFetchState(ZERO_UUID, 0, 0, 1, 0, FetchPhase.FETCHING)
    fetcher.wanted.update(0)
    fetcher.wanted.take_changes()
    fetcher.log_starts[PLACES[0]] = 3
    fetcher.wanted.update(LOOK_AT_ALL_MS - 1)
    assert not fetcher.wanted.take_changes()
    fetcher.wanted.update(LOOK_AT_ALL_MS)
    assert fetcher.wanted.take_changes() == [PLACES[0]]
    assert fetcher.wanted.partitions[PLACES[0]].log_start_offset == 3


@pytest.mark.parametrize("partitions", [100, 400])
@pytest.mark.parametrize("lag", [None, 1])
def test_a_round_costs_the_same_however_many_partitions_are_not_known_to_be_in_sync(
    partitions: int, lag: int | None
) -> None:
    """Every partition gets one record, each in a round of its own."""
    looked_at: list[TopicPartition] = []

    def item(tp: TopicPartition, state: PartitionFetchState, now_ms: int) -> FetchPartitionData:
        looked_at.append(tp)
        return FetchPartitionData(state.topic_id, state.fetch_offset, 0, 1, 1)

    states = FetchStates()
    wanted = NextFetch(states, item, lambda: False)
    for number in range(partitions):
        states[TopicPartition("t", number)] = PartitionFetchState(ZERO_UUID, 0, lag, 1, 0, FetchPhase.FETCHING)
    wanted.update(0)
    looked_at.clear()
    for tp in list(states):
        states.put_last(tp, states[tp].with_(fetch_offset=1, lag=0))
        assert [each for each, _ in wanted.unsettled()] == [tp]
        wanted.update(0)
    assert len(looked_at) == partitions


def _key(tp: TopicPartition, item: FetchPartitionData, with_ids: bool) -> PartitionKey:
    if with_ids:
        return PartitionKey(None, item.topic_id, tp.partition)
    return PartitionKey(tp.topic, ZERO_UUID, tp.partition)


def _apply(session: Session | None, request: FetchRequest, with_ids: bool) -> Session:
    """As the leader does."""
    if request.session_epoch == 0 or session is None:
        assert request.session_epoch == 0
        session = {}
    asked = []
    for topic in request.topics:
        for each in topic.partitions:
            item = FetchPartitionData(
                topic.topic_id, each.fetch_offset, each.log_start_offset, each.partition_max_bytes,
                each.current_leader_epoch, each.last_fetched_epoch,
            )  # fmt: skip
            asked.append((_key(TopicPartition(topic.topic, each.partition), item, with_ids), item))
    forgotten = [
        _key(TopicPartition(topic.topic, number), SimpleNamespace(topic_id=topic.topic_id), with_ids)  # type: ignore[arg-type]
        for topic in request.forgotten_topics_data
        for number in topic.partitions
    ]
    return {key: item for key, item in (session | dict(asked)).items() if key not in forgotten}
