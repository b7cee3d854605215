"""Keeps Spark's Python processes from reading the directories of Spark's own archives again and again.

Before 4.2, Spark calls `importlib.invalidate_caches` for every task and step of planning. Each imported package has its
own zip importer, which then rereads its whole archive. That costs far more than a small batch.
"""

import os
import re
import sys
from zipimport import zipimporter

_OF_SPARK = re.compile(r"pyspark\.zip|py4j-[\d.]+-src\.zip|spark-core_.+\.jar")


def pin_spark_archives() -> None:
    """Make the importers of these archives, which never change, ignore the call. A user's archives are still reread."""
    for importer in list(sys.path_importer_cache.values()):
        if isinstance(importer, zipimporter) and _OF_SPARK.fullmatch(os.path.basename(importer.archive)):
            importer.invalidate_caches = lambda: None  # type: ignore[method-assign]
