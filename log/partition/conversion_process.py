"""A process that converts records for old clients, so that this has a core and an interpreter of its own.

Conversion rebuilds every record, in a loop that in the broker holds the interpreter lock 5 ms at a time against
every request. No record goes through the broker: it gives away the descriptor of the log file with position and size,
and gets back that of a file in memory with what was made of them, which it sends like a range of a log. Such a file is
a descriptor until a slow reader has had it, and descriptors are what logs need too: what is small, and what comes while
there are many of them, is read into memory.

The other way, an old producer's messages go there in a file in memory, and come back in one as a batch.
"""

from __future__ import annotations

import os
import sys
import tempfile
import weakref
from typing import Any

from odradek.log.config import LogConfig
from odradek.log.errors import (
    CorruptRecordError,
    DecompressionError,
    InvalidRecordError,
    LogError,
    RecordTooLargeError,
    UnknownCompressionError,
    UnsupportedCompressionTypeError,
)
from odradek.log.files.file_range import LogFileRange, MemoryRange, OpenFile
from odradek.log.files.handles import pread_fully, write_fully
from odradek.log.partition.down_conversion import Converted, Source, converted_pieces, is_too_new
from odradek.log.records.append_types import AppendOrigin, Conversion, UpConverted
from odradek.log.records.batch import Buffer
from odradek.log.records.validation.appends import validate_for_leader
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Helper, HelperError, Parent, run_helper
from odradek.timer.clock import SystemClock

ANSWER_MS = 120_000
"""A process that takes longer is held to be stuck, and is killed."""
SMALL_BYTES = 256 << 10
"""So much is handed back as bytes, not as a file."""
MAX_FILES = 256
"""Files in memory that may be out at a time; beyond them everything is handed back as bytes."""
IS_POSSIBLE = sys.platform == "linux"
"""Other systems have no files in memory to hand over."""

_UP, _DOWN = range(2)
_TEXT_CHARACTERS = 2000
_ERRORS: dict[str, type[Exception]] = {
    kind.__name__: kind
    for kind in (
        CorruptRecordError,
        DecompressionError,
        InvalidRecordError,
        RecordTooLargeError,
        UnknownCompressionError,
        UnsupportedCompressionTypeError,
        EOFError,
    )
}
"""What records, or a log that was cut, can be at fault for, by the name under which it comes back."""
_Made = tuple[OpenFile, int, Any]
"""A file in memory, its bytes, and what the conversion says of it."""


class ConversionProcess(Helper):
    """A helper process that converts records between formats.

    The first conversion starts it. `close` ends it, and a conversion after that starts another. There is nothing that a
    kill could leave half done.
    """

    def __init__(self, max_files: int = MAX_FILES) -> None:
        super().__init__("odradek.log.partition.conversion_process", "the conversion process")
        self._max_files = max_files
        self._files: weakref.WeakSet[OpenFile] = weakref.WeakSet()  # those in memory that somebody has yet to send

    def convert(self, source: Source, magic: int, first_offset: int) -> Converted | None:
        """What `convert_here` does. Raises HelperError too, also for a fault that is the process's own: it has no
        memory left, or may not have a file there."""
        given = _given(source.read()) if isinstance(source, MemoryRange) else source
        made = self._made(_DOWN, given.fd, source.position, source.size, first_offset, magic)
        if made is None:
            return None
        file, size, count = made
        return Converted(self._taken(file, size), count)

    def up_convert(self, sent: Buffer, config: LogConfig, now_ms: int) -> UpConverted | None:
        """Convert messages of magic 0 or 1 for their append.

        Returns None if they are at fault, which the append will tell. Raises HelperError.
        """
        given = _given(sent)
        made = self._made(_UP, given.fd, 0, len(sent), config, now_ms)
        if made is None:
            return None
        file, size, (codec, conversion) = made
        return UpConverted(sent, config, bytearray(pread_fully(file.fd, size, 0)), codec, Conversion(*conversion))

    def _made(self, direction: int, fd: int, position: int, size: int, *arguments: object) -> _Made | None:
        if self.pid is None:
            self.start()
        (error, result), _, made = self.ask(Message((direction, position, size, arguments), fd=fd), ANSWER_MS)
        if error in _ERRORS:
            raise _ERRORS[error](result)
        if error is not None:
            raise HelperError(f"the conversion process failed: {error}: {result}")
        if result is None:
            return None
        if made is None:
            raise HelperError("the broker has no descriptor left for a result of the conversion process")
        return OpenFile(made), result[0], result[1]

    def _taken(self, file: OpenFile, size: int) -> bytes | LogFileRange:
        if size <= SMALL_BYTES or len(self._files) >= min(self._max_files, MAX_FILES):
            return pread_fully(file.fd, size, 0)
        self._files.add(file)
        return LogFileRange(file, 0, size)


def _given(data: Buffer) -> OpenFile:
    try:
        return _in_memory(data)
    except OSError as error:
        raise HelperError(f"cannot create a temporary file for the conversion process: {error}") from error


def _in_memory(data: Buffer = b"") -> OpenFile:
    if hasattr(os, "memfd_create"):
        file = OpenFile(os.memfd_create("converted"))
    else:  # a Python that is built for an old C library, as conda's is: the page cache is the memory
        with tempfile.TemporaryFile() as nameless:
            file = OpenFile(os.dup(nameless.fileno()))
    write_fully(file.fd, memoryview(data))
    return file


# In the process


def _serve(broker: Parent) -> None:
    while (request := broker.receive()).fd is not None:
        _answer(broker, OpenFile(request.fd), *request.value)


def _answer(broker: Parent, source: OpenFile, direction: int, position: int, size: int, arguments: list[Any]) -> None:
    try:
        data = pread_fully(source.fd, size, position)
        made = _up_convert(data, *arguments) if direction == _UP else _down_convert(data, *arguments)
    except Exception as error:
        broker.respond(Message((type(error).__name__, str(error)[:_TEXT_CHARACTERS])))
    else:
        broker.respond(Message((None, None)) if made is None else Message((None, made[1:]), fd=made[0].fd))


def _down_convert(data: bytes, first_offset: int, magic: int) -> _Made | None:
    if not is_too_new(data, magic):
        return None
    file = _in_memory()
    count = written = 0
    for piece, records in converted_pieces(data, magic, first_offset):
        write_fully(file.fd, piece)
        count += records
        written += len(piece)
    return file, written, count


def _up_convert(sent: bytes, config: dict[str, Any], now_ms: int) -> _Made | None:
    try:
        made = validate_for_leader(
            sent,
            origin=AppendOrigin.CLIENT,
            config=LogConfig.from_json(config),
            next_offset=0,
            leader_epoch=-1,
            now_ms=now_ms,
            now_ns=SystemClock().monotonic_ns,
        )
    except LogError:
        return None
    return _in_memory(made.records), len(made.records), (made.source_codec, made.conversion)


if __name__ == "__main__":
    run_helper(_serve)
