"""Replicas of one partition on a store in memory, led and replicated by hand."""

from contextlib import suppress
from dataclasses import replace
from functools import partial

from odradek.log.deletion.cuts import start_after_remote
from odradek.log.records.record import iter_records
from odradek.log.remote.batches import batches_in
from odradek.log.remote.intent import Contradiction, allow_displacing
from odradek.log.remote.leader.retention import apply_local_retention, apply_total_retention
from odradek.log.remote.leader.task import LeaderTask
from odradek.log.remote.leader.writer import Leadership
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.platform.chance import SeededChance
from tests.unit.log.harness import SMALL, Harness, append

TIERED = replace(SMALL, remote_storage_enable=True, local_retention_bytes=0, retention_ms=-1)
TOPIC_ID = bytes(range(16))


class Replica:
    def __init__(self, directory, store, config=TIERED):
        self.harness = Harness(directory, config)
        self.log = self.harness.open()
        self.log.metadata_file.assign(TOPIC_ID)
        self.store = store
        self.logs = RemoteLogs(store, "cluster")
        self.remote = self.logs.of(self.log)
        self.place = self.remote.place
        self.chance = SeededChance(directory.name)
        self.epoch = None
        self.counts = []
        self.overrides = {}
        self.zookeeper = store.__dict__.setdefault("zookeeper", {"generation": 0})
        self.is_serving = self.wanted_epoch = None

    def lead(self, epoch, is_unclean=False):
        self.epoch, self.is_serving, self.wanted_epoch = epoch, False, None
        self.log.leader_epoch_cache.assign(epoch, self.log.log_end_offset, has_batch=False)
        self.log.offsets.update_high_watermark(self.log.log_end_offset)
        leadership = Leadership(
            self.log,
            epoch,
            lambda: self.epoch == epoch,
            self._adopt,
            lambda: (1, dict(self.overrides)),
            partial(setattr, self, "is_serving"),
            partial(setattr, self, "wanted_epoch"),
            self._generation,
            lambda: True,
            epoch if is_unclean else -1,
        )
        self.task = LeaderTask(self.remote, self.logs.reader, leadership, self.chance, self._count)
        return self

    def _generation(self, lowest):
        self.zookeeper["generation"] = max(self.zookeeper["generation"], lowest)
        return self.zookeeper["generation"]

    def _count(self, name, amount):
        self.counts.append(name)

    def _adopt(self, manifest, snapshot, end, salvages):
        start = manifest.log_start_offset
        start_after_remote(self.log, manifest.end_offset, start, manifest.epochs, snapshot, salvages=salvages)
        self.log.leader_epoch_cache.assign(self.epoch, manifest.end_offset, has_batch=False)
        return True

    def configure(self, **settings):
        self.log.update_config(replace(self.log.config._given or self.log.config, **settings))

    def write(self, *sizes):
        """Closed segments of so many batches. A record's value names its epoch and offset."""
        for size in sizes:
            for _ in range(size):
                value = b"%d@%d" % (self.epoch, self.log.log_end_offset)
                append(self.log, value, epoch=self.epoch, timestamp=self.harness.clock.wall_ms())
            self.roll()
        return self

    def roll(self):
        self.log.roll()
        self.log.offsets.update_high_watermark(self.log.log_end_offset)

    def follow(self, leader, *ends):
        """Copy the leader's batches, in closed segments that end at these offsets."""
        for end in ends:
            while self.log.log_end_offset < end:
                read = leader.log.read(self.log.log_end_offset, 1, min_one_message=True)
                self.log.append_as_follower(read.records.read())
            self.roll()
        return self

    def upload(self, delete_delay_ms=0):
        """Run the leader's task until it has nothing to upload."""
        list(self.task.run(delete_delay_ms))
        while self.task.has_more:
            list(self.task.run(delete_delay_ms))
        return self

    def displace(self):
        """Upload, with the operator's consent."""
        with suppress(Contradiction):
            self.upload()
        allow_displacing(self.store, self.place)
        return self.upload()

    def trim(self):
        apply_local_retention(self.log, self.remote, lambda: True)
        return self.log.local_log_start_offset

    def expire(self, may_delete=None):
        apply_total_retention(self.task.leadership, self.remote.manifest, may_delete or self.task.settings.may_delete)
        return self.log.log_start_offset

    @property
    def stored(self):
        """The manifest that the store has."""
        return load(self.store, self.place).manifest

    def bounds(self):
        return [(each.base_offset, each.end_offset) for each in self.stored.segments]

    def remote_values(self, manifest=None):
        reader = Reader(self.store)
        parts = (part for each in (manifest or self.stored).segments for part in reader.parts(self.place, each))
        batches = (batch for part in parts for _, batch in batches_in(part) if not batch.is_control)
        return [bytes(record.value) for batch in batches for record in iter_records(batch)]

    def unlisted(self):
        manifest = self.stored
        listed = {each.name for each in (*manifest.segments, *manifest.pages)}
        return [name for name in self.store.folders(self.place.data_prefix) if name not in listed]


def values(epoch, start, end):
    return [b"%d@%d" % (epoch, offset) for offset in range(start, end)]
