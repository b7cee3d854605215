"""The public names of one log directory. `log/_directory/` has their definitions."""

from odradek.log._directory.files import EMBEDDED_ZOOKEEPER, SKIPPED_DIRECTORIES, LogDirLockedError
from odradek.log._directory.log_dir import LogDir

__all__ = ["EMBEDDED_ZOOKEEPER", "SKIPPED_DIRECTORIES", "LogDir", "LogDirLockedError"]
