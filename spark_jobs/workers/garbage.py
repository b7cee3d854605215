"""Makes the garbage collection cheap that Spark runs after every task and every step of planning."""

import gc
import sys

from odradek.spark_jobs.workers.archives import pin_archives

_frozen = {"modules": 0}


def freeze_imports() -> None:
    """Leave what the process has imported out of further collections, which would take longer than a small batch.

    A worker imports more whenever it gets another kind of task. The new packages' importers are pinned then too.
    """
    if len(sys.modules) > _frozen["modules"]:
        _frozen["modules"] = len(sys.modules)
        pin_archives()
        gc.freeze()
