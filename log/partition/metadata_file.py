"""Keeps the topic id of a log, and writes it to `partition.metadata`."""

from __future__ import annotations

from odradek.log.errors import InconsistentTopicIdError
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.partition.journaling import LogJournal
from odradek.log.partition.local.access import LogAccess

_BITS_OF_CHARACTER = 6


class MetadataFile:
    """The topic id of one log. While it `is_dirty`, the file does not have it yet."""

    __slots__ = ("_access", "_journal", "is_dirty", "topic_id")

    def __init__(self, access: LogAccess, journal: LogJournal, topic_id: bytes | None) -> None:
        self._access = access
        self._journal = journal
        self.topic_id = topic_id
        self.is_dirty = False

    def assign(self, topic_id: bytes) -> None:
        """Take `topic_id` (16 bytes) and write it. Raises `InconsistentTopicIdError` if the log has another."""
        with self._access.lock:
            if self.topic_id is not None:
                if self.topic_id != topic_id:
                    raise InconsistentTopicIdError(
                        f"{self._access.local.topic_partition}: the log has topic id {self.topic_id.hex()}, "
                        f"not {topic_id.hex()}"
                    )
                return
            self.topic_id = topic_id
            self.is_dirty = True
            self._access.local.drop_decisions()
        self._access.write_soon("flush-metadata-file", self.maybe_flush)

    def correct(self, topic_id: bytes) -> bool:
        """Take `topic_id` if partition.metadata, which has no checksum, has it with one character changed.

        Ids are random, so those of two topics are never that close. One that is mostly zeros was made by hand.
        """
        stored, told = (int.from_bytes(each) for each in (self.topic_id or topic_id, topic_id))
        if not (0 < (stored ^ told).bit_count() <= _BITS_OF_CHARACTER and told.bit_count() > 4 * _BITS_OF_CHARACTER):
            return False
        with self._access.lock:
            self.topic_id = None
            self.assign(topic_id)
        self._access.local.env.files_rebuilt.mark()
        return True

    def maybe_flush(self) -> None:
        """Write partition.metadata if it is due; called at the latest before the first append."""
        if not self.is_dirty:
            return
        with self._access.io("writing partition.metadata"), self._access.files_lock:
            due = self.is_dirty and not self._access.offline
            if due and self.topic_id is not None:
                # The name in a directory that is new itself is synced when the log is flushed for the first time.
                file = PartitionMetadataFile(self._access.local.directory, self._access.local.parent_dir)
                file.write(self.topic_id, sync_name=not self._journal.name_sync)
            self.is_dirty = False
