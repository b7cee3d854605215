"""The head of a Delta Lake table from the files of its log."""

import functools
import json
from types import SimpleNamespace

import pytest

from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.tables import views
from odradek.spark_jobs.tables.formats import delta_table
from odradek.spark_jobs.tables.formats.delta_log import UnreadLogError, latest_commits
from odradek.spark_jobs.tables.formats.head import Head, delta_head, marker
from odradek.spark_jobs.tables.progress import Note


class Log(dict):
    """Stands for `Files`."""

    exists, read = dict.__contains__, dict.__getitem__

    def __init__(self, commits, first=0, pointer=None):
        for version, info in enumerate(commits, first):
            self[f"_delta_log/{version:020d}.json"] = f'{{"add": {{}}}}\n{json.dumps({"commitInfo": info})}'
        if pointer is not None:
            self["_delta_log/_last_checkpoint"] = pointer
        self.opened = 0

    def line_with(self, name, text):
        self.opened += 1
        return next((line for line in self[name].splitlines() if text in line), None)

    def head(self):
        return delta_head(functools.partial(latest_commits, self))


def batch(offset):
    return {"operation": "WRITE", "userMetadata": marker(Position({("t", 0): offset}), {})}


def restore(**parameters):
    return {"operation": "RESTORE", "operationParameters": parameters}


@pytest.mark.parametrize("pointer", [None, "", "{}", "null", '{"version": 0}', '{"version": 1}'])
def test_the_newest_version_is_found_and_two_commits_are_read(pointer):
    for count in range(2, 70):
        log = Log(map(batch, range(count)), pointer=pointer)
        head = log.head()
        assert (head.version, head.position.offsets, log.opened) == (count - 1, {("t", 0): count - 1}, 2)


@pytest.mark.parametrize("version", [101, "101"])
def test_a_rollback_behind_many_other_commits(version):
    commits = [*map(batch, range(20)), restore(version=version), *[{"operation": "OPTIMIZE"}] * 30]
    head = Log(commits, 100, '{"version": 140}').head()
    assert (head.version, head.position.offsets, head.base) == (150, {("t", 0): 1}, 120)


@pytest.mark.parametrize(
    "log",
    [
        Log([batch(1)], 100),
        Log([batch(1)], 100, '{"version": 50}'),
        Log([batch(1), restore(version=None, timestamp="2026-01-01 00:00:00.0")]),
        {**Log([batch(1)]), f"_delta_log/{1:020d}.json": '{"add": {"path": "commitInfo"}}'},
    ],
    ids=["no pointer", "old pointer", "restored by time", "no commitInfo"],
)
def test_what_is_left_to_delta_lake(log):
    files = Log([])
    files.update(log)
    with pytest.raises(UnreadLogError):
        files.head()


def opened(monkeypatch, log, note, reached=None):
    """The view of a table with this log. Delta Lake itself would say that its version is 99."""
    log.uri = "table"
    monkeypatch.setattr(delta_table, "require_delta", lambda _: None)
    monkeypatch.setattr(delta_table, "Files", lambda *_: log)
    monkeypatch.setattr(delta_table.DeltaTable, "note", lambda _: note)
    monkeypatch.setattr(delta_table.DeltaTable, "head", lambda _: Head(99))
    monkeypatch.setattr(delta_table.DeltaTable, "read_at", lambda *_: None)
    return views.open_view("delta", log.uri, None, None, SimpleNamespace(reached=reached))


def test_the_checkpoint_of_an_earlier_release_is_not_ahead_of_the_head(monkeypatch):
    log, position = Log([{"operation": "WRITE"}]), Position({("t", 0): 2})

    def after_another_batch():
        log.update(Log([{"operation": "WRITE"}], 1))
        return position

    table, reached = opened(monkeypatch, log, None, after_another_batch)
    assert (table.head().version, reached) == (1, position)


def test_commits_behind_a_lost_file_are_left_to_delta_lake(monkeypatch):
    log, note = Log(map(batch, range(20))), Note(Position({("t", 0): 19})).text()
    assert opened(monkeypatch, log, note).table.head().version == 19
    del log[f"_delta_log/{3:020d}.json"]
    assert opened(monkeypatch, log, note).table.head().version == 99
