"""The public names of one log directory. `log/directory/` has their definitions."""

from odradek.log.directory.files import EMBEDDED_ZOOKEEPER, SKIPPED_DIRECTORIES, LogDirLockedError
from odradek.log.directory.log_dir import LogDir

__all__ = ["EMBEDDED_ZOOKEEPER", "SKIPPED_DIRECTORIES", "LogDir", "LogDirLockedError"]
