"""A process that converts records for old clients, so that this has a core and an interpreter of its own.

Conversion builds every record anew, in a loop that in the broker holds the interpreter lock 5 ms at a time against
every request. No record goes through the broker: it gives away the descriptor of the log file with position and size,
and gets back that of a file in memory with what was made of them, which it sends like a range of a log. Such a file is
a descriptor until a slow reader has had it, and descriptors are what logs need too: what is small, and what comes while
there are many of them, is read into memory.

The other way, an old producer's messages go there in a file in memory, behind the topic's settings, and come back as
one batch.

One range at a time: message and answer are one packet each, on a pair of sockets that is the process's standard input.
It ends when the broker does.
"""

from __future__ import annotations

import os
import pickle
import socket
import struct
import subprocess
import sys
import tempfile
import weakref
from contextlib import suppress
from enum import IntEnum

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
from odradek.log.records.append_types import AppendOrigin, UpConverted
from odradek.log.records.batch import Buffer
from odradek.log.records.validation.appends import validate_for_leader
from odradek.platform.helper_process import leave_signals_to_the_broker, reap, start_helper
from odradek.timer.clock import SystemClock

ANSWER_S = 120.0
"""A process that takes longer is held to be stuck, and is killed."""
SMALL_BYTES = 256 << 10
"""So much is handed back as bytes, not as a file."""
MAX_FILES = 256
"""Files in memory that may be out at a time; beyond them everything is handed back as bytes."""
IS_POSSIBLE = sys.platform == "linux"
"""Not everywhere is there a pair of sockets that hands files over in packets."""

_REQUEST = struct.Struct("=qqqb")  # position, size, first offset, magic
_UP = 2
"""The magic that is asked for with an old producer's messages."""
_ANSWER = struct.Struct("=bqq")  # kind, records, bytes
_TEXT_BYTES = 2000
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
_Made = tuple[OpenFile, int, int]
"""A file in memory, the records that were rewritten for it, and its bytes."""


class _Kind(IntEnum):
    AS_IT_IS = 0
    CONVERTED = 1
    FAILED = 2


class ConversionProcessDiedError(Exception):
    """The process is gone, does not answer, could not be started, or cannot do its work."""


class ConversionProcess:
    """Started by the first `convert`; `close` ends it, and a `convert` after that starts another. For one thread, but
    for `interrupt` and `pid`."""

    def __init__(self, max_files: int = MAX_FILES) -> None:
        self._max_files = max_files
        self._process: subprocess.Popen[bytes] | None = None
        self._socket: socket.socket | None = None
        self._interrupted = False
        self._files: weakref.WeakSet[OpenFile] = weakref.WeakSet()  # those in memory that somebody has yet to send

    @property
    def pid(self) -> int | None:
        """Of the running process."""
        return None if self._process is None else self._process.pid

    def convert(self, source: Source, magic: int, first_offset: int) -> Converted | None:
        """What `convert_here` does. Raises ConversionProcessDiedError too, also for a fault that is the process's own:
        it has no memory left, or may not have a file there."""
        given = _given(source.read()) if isinstance(source, MemoryRange) else source
        made = self._ask(_REQUEST.pack(source.position, source.size, first_offset, magic), given.fd)
        if made is None:
            return None
        file, count, size = made
        return Converted(self._taken(file, size), count)

    def up_convert(self, sent: Buffer, config: LogConfig, now_ms: int) -> UpConverted | None:
        """Messages of magic 0 or 1, ready for their append; None if they are at fault, which the append will tell.

        Raises ConversionProcessDiedError.
        """
        question = pickle.dumps((config, now_ms, bytes(sent)))
        given = _given(question)
        made = self._ask(_REQUEST.pack(0, len(question), 0, _UP), given.fd)
        if made is None:
            return None
        file, _, size = made
        return UpConverted(sent, config, *pickle.loads(pread_fully(file.fd, size, 0)))

    def _ask(self, request: bytes, fd: int) -> _Made | None:
        connection = self._socket or self._start()
        try:
            socket.send_fds(connection, [request], [fd])
            answer, files, _, _ = socket.recv_fds(
                connection, _ANSWER.size + _TEXT_BYTES, 1, getattr(socket, "MSG_CMSG_CLOEXEC", 0)
            )
        except OSError as error:
            raise self._died(kill=True) from error
        if len(answer) < _ANSWER.size:
            raise self._died()
        kind, count, size = _ANSWER.unpack_from(answer)
        if kind == _Kind.CONVERTED:
            if not files:  # the broker has no place for another descriptor
                raise self._died(kill=True)
            return OpenFile(files[0]), count, size
        if kind == _Kind.AS_IT_IS:
            return None
        raise _error(answer[_ANSWER.size :].decode("utf-8", "replace"))

    def _taken(self, file: OpenFile, size: int) -> bytes | LogFileRange:
        if size <= SMALL_BYTES or len(self._files) >= min(self._max_files, MAX_FILES):
            return pread_fully(file.fd, size, 0)
        self._files.add(file)
        return LogFileRange(file, 0, size)

    def _start(self) -> socket.socket:
        if self._interrupted:
            raise ConversionProcessDiedError("the conversion process is closed")
        try:
            ours, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            with its:
                try:
                    self._process = start_helper(
                        "odradek.log.partition.conversion_process", its.fileno(), subprocess.DEVNULL
                    )
                except OSError:
                    ours.close()
                    raise
        except OSError as error:
            raise ConversionProcessDiedError(f"the conversion process cannot be started: {error}") from error
        ours.settimeout(ANSWER_S)
        self._socket = ours
        # An `interrupt` that came before there was a process to end has left it to us.
        if self._interrupted:
            raise self._died(kill=True)
        return ours

    def _died(self, *, kill: bool = False) -> ConversionProcessDiedError:
        if kill and self._process is not None:
            self._process.kill()
        return ConversionProcessDiedError(f"the conversion process exited with status {self.close()}")

    def interrupt(self) -> None:
        """Have a `convert` of another thread fail now, and any later one. There is nothing that a kill could leave half
        done."""
        self._interrupted = True
        process, connection = self._process, self._socket
        if process is not None:
            process.kill()
        if connection is not None:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> int | None:
        """End it, idle or not, and return its exit status; None if there is none."""
        process, self._process = self._process, None
        connection, self._socket = self._socket, None
        if connection is not None:
            connection.close()
        return None if process is None else reap(process)


def _error(text: str) -> Exception:
    name, _, message = text.partition("\n")
    kind = _ERRORS.get(name)
    if kind is None:
        return ConversionProcessDiedError(f"the conversion process failed: {name}: {message}")
    return kind(message)


def _given(data: bytes) -> OpenFile:
    try:
        return _in_memory(data)
    except OSError as error:
        raise ConversionProcessDiedError(
            f"cannot create a temporary file for the conversion process: {error}"
        ) from error


def _in_memory(data: bytes = b"") -> OpenFile:
    if hasattr(os, "memfd_create"):
        file = OpenFile(os.memfd_create("converted", os.MFD_CLOEXEC))
    else:  # a Python that is built for an old C library, as conda's is: the page cache is the memory
        with tempfile.TemporaryFile() as nameless:
            file = OpenFile(os.dup(nameless.fileno()))
    write_fully(file.fd, data)
    return file


# In the process


def _serve(broker: socket.socket) -> None:
    while True:
        request, files, _, _ = socket.recv_fds(broker, _REQUEST.size, 1)
        if len(request) < _REQUEST.size or not files:
            return
        _answer(broker, request, OpenFile(files[0]))


def _answer(broker: socket.socket, request: bytes, source: OpenFile) -> None:
    position, size, first_offset, magic = _REQUEST.unpack(request)
    try:
        data = pread_fully(source.fd, size, position)
        made = _up_convert(*pickle.loads(data)) if magic == _UP else _down_convert(data, first_offset, magic)
    except Exception as error:
        text = f"{type(error).__name__}\n{error}".encode()[:_TEXT_BYTES]
        broker.send(_ANSWER.pack(_Kind.FAILED, 0, 0) + text)
        return
    if made is None:
        broker.send(_ANSWER.pack(_Kind.AS_IT_IS, 0, 0))
    else:
        file, count, size = made
        socket.send_fds(broker, [_ANSWER.pack(_Kind.CONVERTED, count, size)], [file.fd])


def _down_convert(data: bytes, first_offset: int, magic: int) -> _Made | None:
    if not is_too_new(data, magic):
        return None
    file = _in_memory()
    count = written = 0
    for piece, records in converted_pieces(data, magic, first_offset):
        write_fully(file.fd, piece)
        count += records
        written += len(piece)
    return file, count, written


def _up_convert(config: LogConfig, now_ms: int, sent: bytes) -> _Made | None:
    try:
        made = validate_for_leader(
            sent,
            origin=AppendOrigin.CLIENT,
            config=config,
            next_offset=0,
            leader_epoch=-1,
            now_ms=now_ms,
            now_ns=SystemClock().monotonic_ns,
        )
    except LogError:
        return None
    answer = pickle.dumps((bytearray(made.records), made.source_codec, made.conversion))
    return _in_memory(answer), made.record_count, len(answer)


def main() -> None:
    """Serve the broker until it is gone."""
    leave_signals_to_the_broker()
    with socket.socket(fileno=os.dup(0)) as broker, suppress(BrokenPipeError, ConnectionResetError):
        _serve(broker)


if __name__ == "__main__":
    main()
