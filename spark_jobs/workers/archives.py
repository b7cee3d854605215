"""The zip files on the path of Spark's Python processes: Spark's own, and Odradek's."""

import os
import re
import sys
from collections.abc import Iterable
from zipimport import ZipImportError, zipimporter

_OF_SPARK = re.compile(r"pyspark\.zip|py4j-[\d.]+-src\.zip|spark-core_.+\.jar")


def own_archive() -> str | None:
    """The zip from which this process has imported Odradek."""
    return getattr(__spec__.loader, "archive", None)


def archive_among(paths: Iterable[str]) -> str | None:
    """The first of these files that is a zip with Odradek."""
    for path in paths:
        try:
            if getattr(zipimporter(path).find_spec("odradek"), "loader", None) is not None:  # not a mere directory
                return path
        except ZipImportError:
            continue
    return None


def pin_archives() -> None:
    """Keep the directories of these archives, which never change, from being read again. A user's still are.

    Before 4.2, Spark calls `importlib.invalidate_caches` for every task and step of planning. Each imported package has
    its own zip importer, which then rereads its whole archive. That costs far more than a small batch.
    """
    ours = own_archive()
    for importer in list(sys.path_importer_cache.values()):
        if isinstance(importer, zipimporter) and (
            importer.archive == ours or _OF_SPARK.fullmatch(os.path.basename(importer.archive))
        ):
            importer.invalidate_caches = lambda: None  # type: ignore[method-assign]
