"""Generated logs, and what recovery, cleaner and loaders make of them.

`python -m tests.support.histories DIRECTORY FIRST_SEED COUNT` prints a digest for each step.
"""

import hashlib
import logging
import random
import shutil
import sys
from pathlib import Path
from types import SimpleNamespace

from odradek.broker.coordinators.groups import loader
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records import keys, values
from odradek.broker.coordinators.internal_topic import read_batches
from odradek.broker.coordinators.share import records as share_records
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.coordinators.share.shard import Shard
from odradek.broker.coordinators.transactions import records as txn_records
from odradek.broker.coordinators.transactions.config import TransactionConfig
from odradek.broker.coordinators.transactions.state_manager import TransactionStateManager
from odradek.log.cleaner.cleanable import cleanable_offsets, log_to_clean
from odradek.log.cleaner.cleaning_pass import Cleaner
from odradek.log.config import LogConfig
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.records.old_formats import encode_message, encode_wrapper
from odradek.log.records.record import BatchBuilder, ControlType, EndTxnMarker, Record, build_end_txn_marker
from odradek.log.recovery.loader import LoadOptions, open_log
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.transaction_log_value import PartitionsSchema, TransactionLogValue
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler

NOW = ManualClock().wall_ms()


def any_pair(rng):
    key = None if rng.random() < 0.02 else b"k" * rng.choice((1, 1, 70)) + b"%d" % rng.randrange(40)
    return key, None if rng.random() < 0.05 else rng.randbytes(2) * rng.choice((0, 3, 100))


def commit_pair(rng):
    key = keys.offset(f"g{rng.randrange(4)}", TopicPartition("t", rng.randrange(6)))
    value = values.offset_value(OffsetAndMetadata(rng.randrange(999), commit_timestamp=NOW), rng.choice((1, 3)))
    return b"\0\0" + key[2:] if rng.random() < 0.05 else key, None if rng.random() < 0.1 else value


def transaction_pair(rng):
    value = TransactionLogValue(
        producer_id=rng.randrange(99),
        producer_epoch=rng.randrange(9),
        transaction_timeout_ms=rng.randrange(999),
        transaction_status=rng.randrange(6),
        transaction_partitions=rng.choice((None, [], [PartitionsSchema(topic="t", partition_ids=[1, 2])])),
        transaction_last_update_timestamp_ms=rng.randrange(NOW),
        transaction_start_timestamp_ms=rng.randrange(NOW),
        next_producer_id=rng.choice((-1, 7)),
        client_transaction_version=rng.choice((0, 2)),
    ).encode_versioned(rng.randrange(2))
    return txn_records.encode_key(f"{rng.choice('aé')}{rng.randrange(20)}"), None if rng.random() < 0.1 else value


def share_pair(rng):
    snapshot = share_records.Snapshot(1, rng.randrange(3), rng.randrange(99), rng.randrange(99), 0, 1, 2, [])
    update = share_records.Update(1, rng.choice((-1, rng.randrange(99))), rng.randrange(-1, 99), rng.randrange(9), [])
    value = rng.choice((None, snapshot, snapshot, *[update] * 9))
    return share_records.encode(ShareKey("g", bytes(16), rng.randrange(8)), value)


def batches(rng, pair, count):
    """(first offset, bytes) of batches with every codec, old formats first, idempotent producers and transactions."""
    offset, sequences, in_transaction = 0, dict.fromkeys(range(-1, 5), 0), set()
    legacy, producers = rng.choice((0, count // 4)), rng.choice(((-1,), (-1, 0, 1), (-1, 0, 1, 2, 3, 4)))
    for number in range(count):
        first, producer, codec = offset, rng.choice(producers), rng.choice((0, 0, 0, 1, 2, 3, 4))
        options = {"base_offset": first, "partition_leader_epoch": number * 3 // count}
        found = []
        for _ in range(rng.choice((1, 1, 2, 20))):
            headers = (("h", b"v"), ("n", None))[: rng.randrange(3)]
            found.append(Record(offset, NOW - rng.choice((0, 1, 70, 10**6)), *pair(rng), headers))
            offset += 1
        if number < legacy:
            magic = rng.randrange(2)
            plain = b"".join(encode_message(magic, *record[:4]) for record in found)
            yield first, encode_wrapper(magic, found, codec) if 0 < codec < 4 else plain
        elif producer in in_transaction and rng.random() < 0.5:
            in_transaction.remove(producer)
            marker = EndTxnMarker(rng.choice((ControlType.COMMIT, ControlType.ABORT)), 0)
            yield first, bytes(build_end_txn_marker(producer, 0, marker, NOW, **options))
        else:
            if producer >= 0:
                options |= {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequences[producer]}
                sequences[producer] += len(found)
            if producer >= 2:
                in_transaction.add(producer)
            append_time = NOW - 5 if rng.random() < 0.1 else None
            builder = BatchBuilder(codec=codec, transactional=producer >= 2, log_append_time=append_time, **options)
            for record in found:
                builder.append(*record[1:5])
            yield first, bytes(builder.build())
    for offset, producer in enumerate(sorted(in_transaction)[rng.randrange(2) :], offset):  # noqa: B020
        options = {"base_offset": offset, "partition_leader_epoch": 2}
        yield offset, bytes(build_end_txn_marker(producer, 0, EndTxnMarker(ControlType.COMMIT, 0), NOW, **options))


def recovered(directory, rng, pair, clock):
    directory.mkdir(parents=True)
    path = None
    for first, data in batches(rng, pair, 300):
        if path is None or rng.random() < 0.02:
            path = directory / f"{first:020d}.log"
        with path.open("ab") as file:
            file.write(data)
    config = LogConfig(
        segment_bytes=rng.choice((9000, 1 << 20)),
        segment_index_bytes=1 << 14,
        index_interval_bytes=rng.choice((1, 300, 4096)),
        cleanup_policy=frozenset({"compact"}),
        delete_retention_ms=1000,
    )
    environment = LogEnvironment(clock, ManualScheduler(clock), chance=SeededChance(1))
    log = open_log(str(directory), config, environment, LoadOptions(clean=False))
    log.offsets.update_high_watermark(log.log_end_offset)
    log.roll()
    return log


def stored(log):
    """Segments, indexes, epochs and producers."""
    paths = sorted(Path(log.directory).iterdir())
    wanted = (".log", "index", ".snapshot", "leader-epoch-checkpoint")
    files = [(path.name, path.read_bytes().rstrip(b"\0")) for path in paths if path.name.endswith(wanted)]
    return files, [list(entry.batches) for entry in log.producers.entries()], log.producers.active_producers()


def cleanings(log, rng, clock):
    start, memory = 0, rng.choice((24 * 30, 1 << 20))
    for _ in range(4):
        target = log_to_clean(log, cleanable_offsets(log, start, clock.wall_ms()), clock.wall_ms())
        cleaner = Cleaner(memory, 0.9, rng.choice((100, 4096, 1 << 20)), lambda _: None, lambda _: None)
        start, stats = cleaner.clean(target, clock.wall_ms())
        yield start, stats.messages_read, stats.messages_written, stats.invalid_messages, stats.map_full, stored(log)
        clock.advance(700)


def plain(commits):
    return sorted((*tp, batch_offset, *value[:5], value.topic_id) for tp, (batch_offset, value) in commits.items())


def groups(log, size, clock):
    loaded = loader.load(read_batches(log, size), clock)
    offsets = {name: group.offsets for name, group in loaded.groups.items()}
    pending = {name: sorted((p, plain(v)) for p, v in each.pending_txn.items()) for name, each in offsets.items()}
    return loaded.records, [(name, plain(offsets[name].committed), pending[name]) for name in sorted(offsets)]


def transactions(log, size, clock):
    topic = SimpleNamespace(is_local=bool, is_committed=bool, read=lambda *_: read_batches(log, size))
    manager = TransactionStateManager(topic, 1, clock, TransactionConfig())
    manager.begin_load(1, 0)
    manager.load(1, 0)
    found = sorted(manager.ownership.get(1).loaded.items())
    return [(name, sorted(each.partitions), each.partitions.clear(), repr(each)) for name, each in found]


def shares(log, size, clock):
    topic = SimpleNamespace(end_offset=int, read=lambda _: read_batches(log, size))
    shard = Shard(topic, ShareCoordinatorConfig(), clock)
    shard.load()
    return sorted(shard.entries.items())


def steps(directory, seed):
    rng, clock = random.Random(seed), ManualClock()
    log = recovered(directory / "any-0", rng, any_pair, clock)
    yield "recovery", stored(log)
    for cleaning in cleanings(log, rng, clock):
        yield "cleaning", cleaning
    log.close()
    for load, pair in ((groups, commit_pair), (transactions, transaction_pair), (shares, share_pair)):
        log = recovered(directory / f"{load.__name__}-0", rng, pair, clock)
        yield load.__name__, load(log, rng.choice((100, 4096, 1 << 20)), clock)
        log.close()


def main(directory, first, count):
    logging.disable(logging.WARNING)
    for seed in range(int(first), int(first) + int(count)):
        for name, state in steps(Path(directory, str(seed)), seed):
            print(seed, name, len(repr(state)), hashlib.sha256(repr(state).encode()).hexdigest()[:16])
        shutil.rmtree(Path(directory, str(seed)))


if __name__ == "__main__":
    main(*sys.argv[1:])
