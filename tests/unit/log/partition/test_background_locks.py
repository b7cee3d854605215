"""Background work that waits for a slow sync of a log leaves the log's lock to the appends."""

import threading
from dataclasses import replace

import pytest

from odradek.log.config import LogConfig
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.integrity.scrubbing import scrub_segment
from tests.support.polling import TIMEOUT_S
from tests.unit.log.harness import Harness, append


class Contended:
    """A lock that tells when a thread begins to wait for it."""

    def __init__(self):
        self.lock, self.is_awaited = threading.RLock(), threading.Event()
        self.release = self.lock.release

    def acquire(self, blocking=True):
        if self.lock.acquire(blocking=False):
            return True
        if blocking:
            self.is_awaited.set()
        return self.lock.acquire(blocking)

    def __enter__(self):
        self.acquire()

    def __exit__(self, *_):
        self.release()


@pytest.mark.parametrize(
    "work",
    [delete_old_segments, lambda log: scrub_segment(log, 0), lambda log: scrub_segment(log, 1)],
    ids=["retention", "scrub", "scrub of an empty end"],
)
def test_appends_go_on(tmp_path, work):
    log = Harness(tmp_path, LogConfig()).open()
    append(log, b"old")
    log.roll()
    log.offsets.update_high_watermark(1)
    log.update_config(replace(log.config, retention_bytes=0))
    files_lock = log.files_lock = log.access.files_lock = log.leader_epoch_cache.write_lock = Contended()
    thread = threading.Thread(target=work, args=(log,))
    with files_lock:
        thread.start()
        assert files_lock.is_awaited.wait(TIMEOUT_S)
        assert log.lock.acquire(blocking=False)
        log.lock.release()
    thread.join()
