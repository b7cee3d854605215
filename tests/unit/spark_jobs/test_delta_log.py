"""The head of a Delta Lake table from the files of its log."""

import functools
import json

import pytest

from odradek.spark_jobs.position import Position
from odradek.spark_jobs.tables._delta_log import UnreadLogError, latest_commits
from odradek.spark_jobs.tables._head import delta_head, marker


class Log(dict):
    """Stands for `Files`."""

    exists, read = dict.__contains__, dict.__getitem__

    def __init__(self, commits, first=0, pointer=None):
        for version, info in enumerate(commits, first):
            self[f"_delta_log/{version:020d}.json"] = f'{{"add": {{}}}}\n{json.dumps({"commitInfo": info})}'
        if pointer is not None:
            self["_delta_log/_last_checkpoint"] = pointer
        self.opened = 0

    def _line_with(self, name, text):
        self.opened += 1
        return next((line for line in self[name].splitlines() if text in line), None)

    def head(self):
        return delta_head(functools.partial(latest_commits, self))


def batch(offset):
    return {"operation": "WRITE", "userMetadata": marker(Position({("t", 0): offset}), {})}


def restore(**parameters):
    return {"operation": "RESTORE", "operationParameters": parameters}


@pytest.mark.parametrize("pointer", [None, "", "{}", '{"version": 0}', '{"version": 1}'])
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
