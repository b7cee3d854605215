"""What a disk or an operator may do to a file, at drawn positions."""

import os
import subprocess

from tests.support.prerequisites import unavailable

HARMS = "flip", "zero", "truncate", "delete", "restore"


def spoiled(content, harm, rng, older=None):
    """The file's content afterwards, or None if it is gone. It is unchanged where the harm does not apply."""
    if harm == "delete":
        return None
    if harm == "restore" or not content:
        return content if older is None or harm != "restore" else older
    data, at = (
        bytearray(content),
        rng.randrange(len(content.rstrip(b"\0")) or len(content)),
    )  # not in preallocated space
    if harm == "flip":
        data[at] ^= 1 << rng.randrange(8)
    elif harm == "zero":
        start, stop = rng.choice(((0, len(data)), (at, len(data)), (at, min(len(data), at + rng.randint(1, 200)))))
        data[start:stop] = bytes(stop - start)
    else:
        del data[rng.choice((0, at, at)) :]
    return bytes(data)


def spoil(path, harm, rng):
    """In place, so that a broker which has the file open sees it, and keeps what it appends meanwhile."""
    before = path.read_bytes()
    after = spoiled(before, harm, rng)
    if after is None:
        path.unlink()
        return
    with path.open("r+b") as file:
        file.write(after[: len(before.rstrip(b"\0"))])
        if len(after) < len(before):
            file.truncate(len(after))


def evict(path, position=0, size=0):
    """From the page cache, so that the next read comes from the disk. A size of 0 means the rest of the file."""
    if subprocess.check_output(["stat", "--file-system", "--format=%T", path], text=True).strip() == "tmpfs":
        unavailable("the temporary directory is in memory: set TMPDIR to one on a disk")
    with path.open("rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), position, size, os.POSIX_FADV_DONTNEED)
