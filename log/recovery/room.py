"""The free space of a log directory while its logs are recovered, on a disk that another program may have filled.

A running broker needs a few blocks for its checkpoints, or the directory fails. So no recovery may take the last ones.
"""

from __future__ import annotations

import errno
import os
from typing import Final

from odradek.log.config import MAX_INT64
from odradek.log.directory.file_system import may_use_reserved_blocks, writable_bytes
from odradek.platform.disk import watched
from odradek.platform.files import fs

CHECKPOINT_BYTES: Final = 1 << 20
"""What a recovery leaves free, if there is as much."""
RECOVERY_BYTES: Final = 16 << 10
"""About what a log's recovery writes: a block each for two indexes, a snapshot and the leader epochs."""


def is_lack_of_room(error: BaseException) -> bool:
    """Whether the error, or its cause, is that of a full disk or an exhausted quota."""
    causes = (error, error.__cause__)
    return any(isinstance(each, OSError) and each.errno in (errno.ENOSPC, errno.EDQUOT) for each in causes)


class Room:
    """Keeps `kept` bytes of a directory's file system free. The methods raise `OSError`."""

    def __init__(self, path: str) -> None:
        self.kept = CHECKPOINT_BYTES
        self._path = path
        self._uses_reserved_blocks = may_use_reserved_blocks(path)

    def free(self) -> int:
        """The bytes that this process can write. Some file systems tell no size, and count as endless."""
        found = watched(fs.statvfs, self._path)
        return writable_bytes(found, uses_reserved_blocks=self._uses_reserved_blocks) if found.f_blocks else MAX_INT64

    def require(self, size: int = 0) -> None:
        """Fail as a write would, unless `size` more bytes leave the kept ones free."""
        if self.free() - size < self.kept:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), self._path)
