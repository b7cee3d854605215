"""The wait of a reader that has everything."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from odradek.broker.replication.results import FetchParams, FetchPartitionData, LogReadResult
from odradek.broker.requests.fetch import subscriptions
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from tests.support.fetches import fetch_from
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker

Results = list[tuple[TopicPartition, LogReadResult]]


def params(max_wait_ms: int = 0, broker_epoch: int = 7) -> FetchParams:
    return FetchParams(17, 2, broker_epoch, max_wait_ms, 1, 1 << 20, FetchIsolation.LOG_END)


def wanted(offset: int, epoch: int = 1, last_epoch: int = -1, log_start: int = 0) -> FetchPartitionData:
    return FetchPartitionData(TOPIC_ID, offset, log_start, 1 << 20, epoch, last_epoch)


def test_a_record_that_comes_between_the_read_and_the_wait_is_answered(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    fetch_from(broker.manager, params(), [(TP, wanted(0))], lambda results: None)
    read = subscriptions.read_entries

    def read_then_append(*given: Any) -> Results:
        results = read(*given)
        monkeypatch.undo()
        broker.append()
        return results

    monkeypatch.setattr(subscriptions, "read_entries", read_then_append)
    answers: list[Results] = []
    fetch_from(broker.manager, params(500), [(TP, wanted(0))], answers.append)
    ((_, result),) = answers[0]
    assert result.size > 0
    result.release()


@pytest.mark.parametrize("change", ["a record", "another leader", "a newer epoch", "a failed directory"])
def test_what_happens_while_it_waits_ends_the_wait(tmp_path: Path, change: str) -> None:
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    answers: list[Results] = []
    for _ in range(2):  # the second finds nothing to note but the time
        fetch_from(broker.manager, params(500), [(TP, wanted(0))], answers.append)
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
