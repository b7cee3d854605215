"""The wait of a reader that has everything, through the released functions."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from odradek.broker.fetching.fetch_contexts import FetchManager
from odradek.broker.fetching.fetch_session import FetchSessionCache, PartitionKey
from odradek.broker.replication.idle_reads import idle_read
from odradek.broker.replication.results import FetchParams, FetchPartitionData, LogReadResult
from odradek.broker.replication.waiting import _reader
from odradek.log.partition.fetch_data import FetchIsolation
from odradek.log.records.validation import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.timer.chance import SeededChance
from odradek.timer.clock import ManualClock
from odradek.timer.metrics import NULL_METRICS
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker
from tests.unit.log.harness import batch

Results = list[tuple[TopicPartition, LogReadResult]]


def params(max_wait_ms: int = 0, broker_epoch: int = 7) -> FetchParams:
    return FetchParams(17, 2, broker_epoch, max_wait_ms, 1, 1 << 20, FetchIsolation.LOG_END)


def wanted(offset: int, epoch: int = 1, last_epoch: int = -1, log_start: int = 0) -> FetchPartitionData:
    return FetchPartitionData(TOPIC_ID, offset, log_start, 1 << 20, epoch, last_epoch)


def told(results: Results) -> list[object]:
    """All that is answered, and where a wait would begin."""
    ((_, each),) = results
    found: list[object] = [
        each.error, each.high_watermark, each.last_stable_offset, each.log_start_offset, each.aborted_transactions,
        each.diverging_epoch, each.fetch_offset_metadata, each.size,
    ]  # fmt: skip
    each.release()
    return found


def append(broker: LeadingBroker) -> None:
    entries: dict[TopicPartition, Any] = {TP: batch(b"x")}
    broker.manager.append_records(30_000, -1, entries, AppendOrigin.CLIENT, broker.answers.append)


def test_an_idle_read_is_that_of_a_follower_whose_position_is_known(tmp_path: Path) -> None:
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    assert idle_read(broker.partition, params(), wanted(0), 1, True) is None
    whole = told(broker.manager.read_from_log(params(), [(TP, wanted(0))], True))
    result = idle_read(broker.partition, params(), wanted(0), 1 << 50, True)
    assert result is not None
    assert told([(TP, result)]) == whole
    assert broker.partition.remote_replicas[2].caught_up_ms == 1 << 50
    append(broker)
    assert idle_read(broker.partition, params(), wanted(0), 1, True) is None


def test_a_record_that_comes_between_the_read_and_the_wait_is_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    broker.manager.fetch_messages(params(), [(TP, wanted(0))], lambda results: None)
    read = _reader.read_entries

    def read_then_append(*given: Any) -> Results:
        results = read(*given)
        monkeypatch.undo()
        broker.append()
        return results

    monkeypatch.setattr(_reader, "read_entries", read_then_append)
    answers: list[Results] = []
    broker.manager.fetch_messages(params(500), [(TP, wanted(0))], answers.append)
    ((_, result),) = answers[0]
    assert result.size > 0
    result.release()


@pytest.mark.parametrize("change", ["a record", "another leader", "a newer epoch", "a failed directory"])
def test_what_happens_while_it_waits_ends_the_wait(tmp_path: Path, change: str) -> None:
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    answers: list[Results] = []
    for _ in range(2):  # the second finds nothing to note but the time
        broker.manager.fetch_messages(params(500), [(TP, wanted(0))], answers.append)
    assert not answers
    assert broker.delayed.fetch.num_delayed == 2
    if change == "a record":
        broker.append()
        broker.delayed.check_all(TP)
    elif change == "another leader":
        broker.obey(2, [1, 2], 2)
    elif change == "a newer epoch":
        broker.lead([1, 2], 2)
        broker.delayed.check_all(TP)
    else:
        broker.manager.handle_log_dir_failure(broker.directory)
    assert len(answers) == 2
    codes = {result.error for results in answers for _, result in results}
    expected = {
        "a record": ErrorCode.NONE,
        "another leader": ErrorCode.FENCED_LEADER_EPOCH,
        "a newer epoch": ErrorCode.FENCED_LEADER_EPOCH,
        "a failed directory": ErrorCode.KAFKA_STORAGE_ERROR,
    }
    assert codes == {expected[change]}
    for results in answers:
        results[0][1].release()


def test_a_session_is_not_told_again_what_it_knows() -> None:
    cache = FetchSessionCache(1000, ManualClock(), SeededChance(0), NULL_METRICS)
    manager = FetchManager(cache)
    keys = [PartitionKey("t", TOPIC_ID, number) for number in range(2)]
    asked = [(key, wanted(0)) for key in keys]
    full = manager.context(17, 0, 0, True, asked, (), lambda _: "t")
    assert not any(full.is_known(key, LogReadResult(high_watermark=5, log_start_offset=0)) for key in keys)
    answers = [
        (key, PartitionData(partition_index=key.partition, high_watermark=5, log_start_offset=0, records=b""))
        for key in keys
    ]
    _, session, _ = full.finish(answers)
    later = manager.context(17, session, 1, True, (), [keys[1]], lambda _: "t")
    for high_watermark, log_start, is_known in ((5, 0, True), (6, 0, False), (5, 1, False)):
        result = LogReadResult(high_watermark=high_watermark, log_start_offset=log_start)
        assert later.is_known(keys[0], result) is is_known
    assert later.is_known(keys[1], LogReadResult(high_watermark=9, log_start_offset=0))  # forgotten
