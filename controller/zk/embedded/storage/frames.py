"""Files of frames with a checksum each: what the log and the snapshots are made of.

A frame of the log is what one fsync made durable, so a frame that another follows was whole once: damage to it is
damage. Only the last may be torn.
"""

from __future__ import annotations

import os
import struct
import zlib
from pathlib import Path

from odradek.platform import IS_WINDOWS
from odradek.platform.disk import full_sync
from odradek.platform.files import fs, read_bytes

_FRAME = struct.Struct(">4sII")
_MARK = b"\xd2ZKf"


class StoreError(Exception):
    """A data directory that can't be used; the message says which file and why."""


def frame(payload: bytes) -> bytes:
    """Return the payload behind a header with its length and checksum."""
    return _FRAME.pack(_MARK, len(payload), zlib.crc32(payload)) + payload


def read_frames(path: Path, magic: bytes) -> tuple[list[bytes], int]:
    """The payloads of the longest good prefix, and where it ends. Raises StoreError unless only the end is torn."""
    data = read_bytes(path)
    if not data.startswith(magic):
        if len(data) < len(magic) and magic.startswith(data):
            return [], 0
        raise StoreError(f"{path} is not an embedded ZooKeeper file, or its header is damaged")
    payloads, at = [], len(magic)
    while at < len(data):
        payload = _frame_at(data, at)
        if payload is None:
            if _has_frame_after(data, at):
                raise StoreError(
                    f"{path} is damaged at byte {at}: valid records follow, so this is not a torn write and the file "
                    "cannot be loaded"
                )
            break
        payloads.append(payload)
        at += _FRAME.size + len(payload)
    return payloads, at


def _frame_at(data: bytes, at: int) -> bytes | None:
    if at + _FRAME.size > len(data):
        return None
    mark, length, checksum = _FRAME.unpack_from(data, at)
    start = at + _FRAME.size
    payload = data[start : start + length]
    if mark != _MARK or len(payload) != length or zlib.crc32(payload) != checksum:
        return None
    return payload


def _has_frame_after(data: bytes, at: int) -> bool:
    while (at := data.find(_MARK, at + 1)) >= 0:
        if _frame_at(data, at) is not None:
            return True
    return False


def write_durably(path: Path, data: bytes) -> None:
    """Replace a file atomically, and sync it and its directory. Raises OSError."""
    temporary = path.with_name(f"{path.name}.tmp")
    with temporary.open("wb") as file:
        file.write(data)
        file.flush()
        full_sync(file.fileno())
    fs.replace(temporary, path)
    sync_directory(path.parent)


def sync_directory(directory: Path) -> None:
    """Sync a directory, so that the names in it are durable too. It does nothing on Windows, which has no such call."""
    if IS_WINDOWS:
        return
    descriptor = fs.open(directory, os.O_RDONLY)
    try:
        full_sync(descriptor)
    finally:
        os.close(descriptor)
