"""Logs are written, cut, compacted, deleted and moved, and the power fails before every sync and after every step.

The run goes on, and each such disk is started elsewhere. Some of those starts lose their power again, at every sync.
"""

import logging
import os
import re
import shutil
import tempfile
from collections import Counter, defaultdict
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from odradek.log.cleaner.cleanable import LogToClean
from odradek.log.cleaner.cleaning_pass import Cleaner
from odradek.log.deletion.retention import remove_below_start
from odradek.log.journal import opening, tail
from odradek.log.journal.layout import BLOCK, HEADS_BYTES, JOURNAL_FILE
from odradek.log.recovery.last_run import LOSSES_FILE
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.power.machine import Machine, work_off
from tests.simulation.real.disk import Disk
from tests.simulation.real.files import Directory, File
from tests.simulation.seeds import Outcome
from tests.unit.log.harness import append, contents

PARTITIONS = [TopicPartition("t", number) for number in range(3)]
STEPS, LARGE, KEYS = 30, 700, 3
DECISIVE = re.compile(r"journal|\.log(\.swap|\.cleaned)?$|log-start(-offset-checkpoint)?$|recovery-point.*point$")
RESTARTS_CUT = 0.08
"""The share of the starts that lose their power too."""


class Promises(NamedTuple):
    """The records of each partition, as pairs of offset and value."""

    kept: object
    possible: object


def worst(node, name=""):
    """Nothing unsynced has reached the disk, except that a journal's last write has overtaken the earlier ones."""
    if isinstance(node, Directory):
        return Directory({name: worst(each, name) for name, each in node.durable.items()})
    left = File(node.durable)
    if name == JOURNAL_FILE and node.changes[1:]:
        left.change(node.changes[-1])
    return File(bytes(left.content))


def essence(node):
    """What decides which records a start finds. Disks that differ only in other files are judged once."""
    if isinstance(node, File):
        return node.durable
    names = node.names.items()
    return tuple((name, essence(each)) for name, each in names if isinstance(each, Directory) or DECISIVE.search(name))


class Run:
    def __init__(self, seed, root, disk):
        self.rng, self.root, self.disk, self.counts, self.trace = Random(seed), root, disk, Counter(), []
        self.promises = Promises(defaultdict(set), defaultdict(set))
        self.disks, self.judged, self.values, self.epoch = [], set(), 0, 0

    def go(self, script):
        """`script` names the steps. If it is empty, they are drawn."""
        for name in ("live", "copy"):
            os.mkdir(self.root / name)
        self._watch("live", self.disks)
        self.machine = Machine(self.root / "live")
        steps = [self.write] * 16 + [self.checkpoint] * 2 + [self.truncate] * 2
        steps += [self.empty, self.compact, self.delete_records, self.start_over, self.recreate, self.move]
        steps += [self.restart, self.fail_sync, self.background, self.roll, self.stop]
        for step in [getattr(self, name) for name in script] or self.rng.choices(steps, k=STEPS):
            self.trace.append(step.__name__)
            self.counts[step.__name__] += 1
            step(self.log(self.rng.choice(PARTITIONS)))
            self._cut_power("live", self.disks, f"after {step.__name__}")
            self._judge_all()

    # ---- the judge

    def _watch(self, name, disks):
        def before_call(call):
            if call.startswith(("fsync", "fdatasync")):
                self._cut_power(name, disks, f"before {call}")

        self.disk.before_call = before_call

    def _cut_power(self, name, disks, when):
        node = self.disk.node(str(self.root / name))
        promises = Promises(*(tuple(frozenset(each[tp]) for tp in PARTITIONS) for each in self.promises))
        disks += [(each, promises, when) for each in (worst(node), node.after_power_loss(self.rng))]

    def _judge_all(self):
        while self.disks:
            content, promises, when = self.disks.pop(0)
            again = []
            self._judge(content, promises, when, again if self.rng.random() < RESTARTS_CUT else None)
            for content, _, later in again:
                self.counts["cuts of a restart"] += self._judge(content, promises, f"{when}, and then {later}", None)
        self._watch("live", self.disks)

    def _judge(self, content, promises, when, again):
        """Start a disk, and return whether it was a new one. `again` gets the disks that cuts of that start leave."""
        if (key := hash((essence(content), promises))) in self.judged:
            return False
        self.judged.add(key)
        self.counts["power cuts"] += 1
        self.disk.before_call = None
        self.disk.put(str(self.root / "copy"), content)
        if again is not None:
            self._watch("copy", again)
        machine = Machine(self.root / "copy", has_only_replicas=True)
        try:
            alarms = [*self.root.glob("copy/*/journal-*"), *self.root.glob(f"copy/*/{LOSSES_FILE}"), *machine.failed]
            incomplete = machine.manager.incomplete
            emptied = [tp for tp in incomplete.ends if any(self.root.glob(f"copy/*/{tp}.*-stray"))]
            if waiting := [*incomplete.held, *emptied]:
                raise InvariantBroken(Invariant.RESTART, f"{when}: {waiting} need an operator")
            for tp, kept, possible in zip(PARTITIONS, *promises, strict=True):
                log = machine.manager.get_log(tp)
                found = set() if log is None else set(contents(log))
                if lost := kept - found:
                    raise InvariantBroken(Invariant.DURABILITY, f"{when}: {tp} lacks {min(lost)[0]}")
                if back := found - possible:
                    raise InvariantBroken(Invariant.DELETED_STAYS, f"{when}: {tp} has {min(back)[0]} again")
            if alarms:
                raise InvariantBroken(Invariant.NO_FALSE_ALARM, f"{when}: {alarms}")
        finally:
            machine.kill()
        return True

    def _removing(self, log, is_removed, remove):
        """The records may be gone once `remove` has begun, and must be once it has ended."""
        kept, possible = (each[log.topic_partition] for each in self.promises)
        removed = set(filter(is_removed, possible))
        kept -= removed
        remove()
        possible -= removed

    # ---- the steps

    def log(self, tp):
        log = self.machine.manager.get_or_create_log(tp, is_new=True)
        if log.topic_id is None:
            log.metadata_file.assign(self.rng.randbytes(16))
        return log

    def _append(self, log):
        self.values += 1
        value = b"%d " % self.values * self.rng.choice((1, 1, 1, 40, 40, 40, 40, LARGE // 2))
        offset = log.log_end_offset
        self.promises.possible[log.topic_partition].add((offset, value))
        append(log, value, epoch=self.epoch, key=b"%d" % (offset % KEYS))

    def _acknowledge(self, log):
        log.offsets.update_high_watermark(synced := log.local.synced.message_offset)
        if not log.access.has_failed:
            self.promises.kept[log.topic_partition] |= {each for each in contents(log) if each[0] < synced}

    def write(self, _):
        for _ in range(self.rng.randint(1, 4)):
            logs = [self.log(tp) for tp in self.rng.sample(PARTITIONS, self.rng.randint(1, len(PARTITIONS)))]
            for log in logs:
                self._append(log)
            self.machine.request(logs, self._acknowledge)
            if self.rng.random() < 0.2:
                self._append(logs[0])
            if self.rng.random() < 0.9:  # otherwise the next step overtakes the syncs
                work_off(self.machine.syncs)

    def checkpoint(self, _):
        self.counts["reuses"] += len(self.machine.checkpoints)
        work_off(self.machine.checkpoints)

    def empty(self, log):
        self.machine.manager.maintenance.empty_journal(log.parent_dir)

    def background(self, _):
        self.machine.tick(1_000)

    def roll(self, log):
        """The flush that follows a roll is still to come."""
        self._append(log)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(log.env, "schedule_in", lambda *_: None)
            log.roll()
        self._append(log)

    def truncate(self, log):
        for _ in range(self.rng.choice((0, 3, 3))):  # so that the journal has records on both sides of the cut
            self._append(log)
            self.machine.sync([log], self._acknowledge)
        offset, tp = max(log.log_start_offset, log.log_end_offset - self.rng.choice((1, 1, 2, 4))), log.topic_partition
        self._removing(log, lambda each: each[0] >= offset, lambda: self.machine.manager.truncate_to({tp: offset}))
        self.epoch += 1

    def start_over(self, log):
        manager, offset = self.machine.manager, self.rng.choice((log.log_start_offset, log.log_end_offset + 5))
        self._removing(log, lambda _: True, lambda: manager.truncate_fully_and_start_at(log.topic_partition, offset))

    def compact(self, log):
        self.machine.sync([log], self._acknowledge)
        log.roll()
        log.flush()
        start, end = log.log_start_offset, log.log_end_offset
        newest = set({offset % KEYS: offset for offset, _ in contents(log)}.values())
        cleaner = Cleaner(1 << 12, 0.9, 1 << 12, lambda _: None, lambda _: None)
        target = LogToClean(log.topic_partition, log, start, end, end, 0, log.size)
        if start < end:
            self._removing(log, lambda each: each[0] not in newest, lambda: cleaner.clean(target, 0))

    def delete_records(self, log):
        self.machine.sync([log], self._acknowledge)
        offset = self.rng.choice((log.log_end_offset, self.rng.randint(log.log_start_offset, log.log_end_offset)))

        def delete():
            log.offsets.maybe_increment_log_start_offset(offset, "a test")
            log.start_file.store()
            remove_below_start(log)

        self._removing(log, lambda each: each[0] < offset, delete)

    def recreate(self, log):
        self._removing(log, lambda _: True, lambda: self.machine.manager.async_delete(log.topic_partition))

    def move(self, log):
        manager, tp = self.machine.manager, log.topic_partition
        manager.moves.prefer(tp, next(each for each in manager.log_dirs if each != log.parent_dir))
        future = manager.get_or_create_log(tp, is_future=True, topic_id=log.topic_id)
        manager.truncate_fully_and_start_at(tp, log.log_start_offset, is_future=True)
        while future.log_end_offset < log.log_end_offset:
            if not (data := log.read(future.log_end_offset, 1 << 20, min_one_message=True).records.read()):
                break
            future.append_as_follower(data)
        manager.moves.replace_current(tp)

    def restart(self, _, is_clean=False):
        if is_clean or self.rng.random() < 0.5:
            self.machine.manager.shutdown()
        self.machine.kill()
        self.machine = Machine(self.root / "live")

    def stop(self, log):
        self.restart(log, is_clean=True)

    def fail_sync(self, log):
        """The broker restarts without a reboot, finds the records in the page cache, and acknowledges their retry."""
        self.disk.failing_sync = self.rng.choice((".log", JOURNAL_FILE))
        self.write(log)
        if not self.machine.failed:
            self.empty(log)
        self.counts["failed syncs"] += self.disk.failing_sync is None
        self.disk.failing_sync = None
        self.machine.kill()
        self.machine = Machine(self.root / "live")
        self.machine.sync(self.machine.manager.all_logs(), self._acknowledge)


def run(seed, script=()):
    root = Path(tempfile.mkdtemp(prefix="sim-", dir="/dev/shm" if Path("/dev/shm").is_dir() else None))
    disabled = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    one = Run(seed, root, Disk(Random(seed), root))
    outcome = Outcome(one.trace, one.counts)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(opening, "journal_size", lambda _: HEADS_BYTES + 8 * BLOCK)
            patch.setattr(tail, "MAX_TAIL_BYTES", LARGE)
            one.disk.install(patch.setattr)
            one.go(script)
    except Exception as error:
        outcome = replace(outcome, error=error)
    finally:
        logging.disable(disabled)
        shutil.rmtree(root, ignore_errors=True)
    return outcome
