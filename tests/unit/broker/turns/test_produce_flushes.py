"""`flush.messages` holds whatever happens to the partition while a flush runs without its lock."""

import os
import threading

import pytest

from odradek.log import _leader_appends
from odradek.log.files import file_records
from odradek.log.records.validation import AppendOrigin
from odradek.network.protocol.errors import ErrorCode
from tests.support.wire import batch
from tests.unit.broker.turns.driven import driven_broker
from tests.unit.broker.turns.test_produce_costs import batch_of, held, new_topic, results, send

NONE = ErrorCode.NONE


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("flushes")) as running:
        yield running


@pytest.fixture
def topic(broker):
    """With one flushed record."""
    name = new_topic(broker, {"flush.messages": "1"})
    assert results(*send(broker, batch_of(name))) == [(NONE, 0)]
    return name


def write(log):
    append = _leader_appends.Append(batch([b"v"]), False)
    _leader_appends.check_appends(log, [append], AppendOrigin.CLIENT)
    assert _leader_appends.write_appends(log, [append], log.latest_epoch, AppendOrigin.CLIENT) > 0


def test_a_flush_does_not_return_before_the_sync_that_covers_its_records(broker, topic, monkeypatch):
    log = broker.partition(topic).log
    write(log)
    first, second = threading.Thread(target=log.flush), threading.Thread(target=log.flush)
    with held(monkeypatch, os, "fsync") as arrived:
        first.start()
        assert arrived.wait(30)
        second.start()
        second.join(0.2)
        assert (second.is_alive(), log.local.recovery_point) == (True, 1)
    first.join()
    second.join()
    assert log.local.recovery_point == 2


def test_a_sync_that_began_before_a_write_does_not_count_for_it(broker, topic, monkeypatch):
    log, pwrite = broker.partition(topic).log, file_records.pwrite_fully
    records = log.active_segment.records
    monkeypatch.setattr(file_records, "pwrite_fully", lambda *arguments: (records.flush(), pwrite(*arguments)))
    write(log)
    assert records.flush()
