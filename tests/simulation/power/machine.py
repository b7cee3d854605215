"""A broker's logs in two directories, whose threads' work is done only when a script says so."""

from collections import deque
from dataclasses import replace

from odradek.log.directory.log_dir import Lane
from odradek.log.management.settings import LogManagerSettings
from odradek.log.recovery.strays import Assignment
from tests.unit.log.harness import SMALL
from tests.unit.log.management.manager_harness import Broker, crash

CONFIG = replace(SMALL, segment_bytes=2500, syncs_by_default=True, file_delete_delay_ms=0)
SETTINGS = LogManagerSettings(cleaner_enabled=False, has_journals=True, file_delete_delay_ms=0, initial_task_delay_ms=1)


class Machine(Broker):
    def __init__(self, directory, config=CONFIG, settings=SETTINGS, *, has_only_replicas=False):
        super().__init__(directory / "a", directory / "b", config=config, settings=settings)
        self.syncs, self.checkpoints = deque(), deque()
        for log_dir in self.manager.sync_rounds:
            log_dir.submit = self._submit
        self.manager.startup(lambda tp, topic_id: Assignment(tp, 1, is_only=True) if has_only_replicas else None)

    def _submit(self, lane, work):
        if lane is Lane.BACKGROUND:
            work()
        else:
            (self.checkpoints if lane is Lane.CHECKPOINT else self.syncs).append(work)

    def request(self, logs, synced=lambda log: None):
        for log in logs:
            self.manager.sync_rounds[log.local.log_dir].add(log, lambda log=log: synced(log))
        for rounds in self.manager.sync_rounds.values():
            rounds.start()

    def sync(self, logs, synced=lambda log: None):
        self.request(logs, synced)
        work_off(self.syncs)

    def kill(self):
        crash(self.manager)


def work_off(queue):
    while queue:
        queue.popleft()()
