"""Reads the files of a backup's runs, and finds those that are missing or damaged."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import Executor

from odradek.copying.backup.catalog import RunEntry, read_run
from odradek.copying.backup.files_source import downloaded
from odradek.copying.backup.runs import RecordFile
from odradek.log.remote.store.interface import Archived, Damaged, NotFound, Store
from odradek.log.topic_partition import TopicPartition


class BackupCheck:
    """Each file is read once, however many runs need it. Raises `StoreError` if the store does not work."""

    def __init__(self, store: Store, entries: Iterable[RunEntry]) -> None:
        self._store = store
        self._needed: dict[tuple[TopicPartition, RecordFile], list[int]] = {}
        self.problems: dict[str, list[int]] = {}
        """Each with the numbers of the runs that it affects."""
        for entry in entries:
            try:
                for each in read_run(store, entry).files():
                    self._needed.setdefault(each, []).append(entry.number)
            except (NotFound, Damaged, Archived) as error:
                self.problems[str(error)] = [entry.number]
        self.files = len(self._needed)
        self.size = sum(file.size for _, file in self._needed)

    def read_files(self, downloads: Executor, on_progress: Callable[[int], None]) -> None:
        """`on_progress` gets the bytes that are done."""
        done = 0
        for partition, file, data in downloaded(self._store, downloads, self._needed):
            if isinstance(data, str):
                self.problems[data] = self._needed[partition, file]
            on_progress(done := done + file.size)
