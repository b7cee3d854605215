"""Storage in a process that has no descriptor left."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import resource
from concurrent.futures import ProcessPoolExecutor

from odradek.log.files.spare_descriptors import keep_spares
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import A0, A1, Broker, new


def work_without_descriptors(directory):
    broker = Broker(directory)
    manager = broker.start()
    log = new(manager, A0)
    append(log, b"before")
    resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))
    for step in (
        log.roll,
        lambda: broker.tick(0),
        lambda: append(log, b"after"),
        lambda: manager.maintenance.checkpoint(directory),
        lambda: manager.get_or_create_log(A1, topic_id=b"i" * 16).metadata_file.maybe_flush(),
        lambda: manager.async_delete(A1),
        lambda: broker.tick(120_000),
    ):
        keep_spares(8)
        with contextlib.suppress(OSError):
            while True:
                os.open(os.devnull, os.O_RDONLY)
        step()
    return broker.failed, contents(log)


def test_spare_descriptors_keep_the_log_directory_online(tmp_path):
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        assert process.submit(work_without_descriptors, str(tmp_path)).result() == ([], [(0, b"before"), (1, b"after")])
