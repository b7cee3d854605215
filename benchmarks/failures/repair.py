"""The bytes that brokers exchange to repair one batch of a large partition that is not compacted.

    python -m benchmarks.failures.repair [--quick] [--json] [--gigabytes 10] [--segment-megabytes 1024]

The segments are written directly, and two brokers share all but the damaged one as hard links, so the run needs the
size of the partition and two segments on the disk. A bit flips in the middle of the log while the brokers run, and a
consumer keeps asking for that offset. Proxies count every byte between the brokers until the repair has ended.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import socket
import tempfile
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.failures.failover import in_sync_everywhere, wait
from benchmarks.method.targets import start_zookeeper
from odradek.log.config import LogConfig
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import Record
from odradek.log.segments.segment import LogSegment
from tests.support import wire
from tests.support.batches import build_batch
from tests.support.cluster import CLOCK, Broker, Cluster
from tests.support.proxy import Proxy

TOPIC = "large"
RECORDS, RECORD_BYTES = 100, 1000
LIMIT_S = 600


class CountingProxy(Proxy):
    def __init__(self, target: str) -> None:
        self.sizes: list[int] = []
        super().__init__(target)

    def _forward(self, data: bytes, source: socket.socket, sink: socket.socket) -> None:
        self.sizes.append(len(data))
        super()._forward(data, source, sink)


def write_segments(directory: Path, count: int, segment_bytes: int) -> tuple[list[int], int]:
    """Returns their base offsets, with that of an empty last one, and the size of a batch."""
    now, config = CLOCK.wall_ms(), LogConfig(segment_bytes=segment_bytes)
    records = [Record(at, now, None, os.urandom(RECORD_BYTES)) for at in range(RECORDS)]
    batch = build_batch(records, partition_leader_epoch=0)
    bases = [number * (segment_bytes // len(batch)) * RECORDS for number in range(count + 1)]
    for base, end in zip(bases, [*bases[1:], bases[-1]], strict=True):
        segment = LogSegment(str(directory), base, config, now, create=True)
        for offset in range(base, end, RECORDS):
            batch[:8] = offset.to_bytes(8)  # the checksum does not cover it
            segment.append(offset, offset + RECORDS - 1, now, offset + RECORDS - 1, batch)
        segment.close()
    (directory / "leader-epoch-checkpoint").write_text("0\n1\n0 0\n")
    return bases, len(batch)


def share(source: Path, target: Path, own_bases: list[int]) -> None:
    for path in (*source.glob("0*"), source / "leader-epoch-checkpoint"):
        (target / path.name).unlink(missing_ok=True)
        is_shared = path.suffix == ".log" and int(path.stem) not in own_bases
        (os.link if is_shared else shutil.copyfile)(path, target / path.name)


def serves(broker: Broker, offset: int) -> bool:
    answer = wire.fetch(broker, TOPIC, offset, version=11)
    first = next(iter_entries(answer.records), None) if isinstance(answer.records, bytes | memoryview) else None
    return first is not None and first.is_valid()


def measure(cluster: Cluster, proxies: list[CountingProxy], count: int, segment_bytes: int) -> dict[str, int]:
    cluster.start()
    cluster.create_topic(TOPIC, [[0, 1]], configs={"segment.bytes": str(segment_bytes)})
    cluster.stop()
    victim, other = (each.replica(TOPIC, 0) for each in cluster.brokers)
    bases, batch_bytes = write_segments(victim, count, segment_bytes)
    base, number = bases[count // 2], segment_bytes // batch_bytes // 2
    share(victim, other, [base, bases[-1]])
    cluster.start()
    wait(lambda: in_sync_everywhere(cluster, TOPIC, 1), LIMIT_S, "both replicas in sync", 200)
    offset = base + number * RECORDS
    wait(lambda: serves(cluster.brokers[0], offset), LIMIT_S, "the high watermark", 200)

    path = victim / f"{base:020d}.log"
    with path.open("r+b") as file:
        position = (number + 1) * batch_bytes - 10
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ 1]), position)
    before = sum(sum(each.sizes) for each in proxies)
    assert not serves(cluster.brokers[0], offset)
    wait(lambda: serves(cluster.brokers[0], offset), LIMIT_S, "the repair", 300)
    return {
        "partition bytes": sum(each.stat().st_size for each in victim.glob("*.log")),
        "segment bytes": path.stat().st_size,
        "batch bytes": batch_bytes,
        "transferred bytes": sum(sum(each.sizes) for each in proxies) - before,
    }


def main() -> None:
    """Run it from the command line. The exit code is 1 if more than a segment was transferred."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="ten segments of 8 MB")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--gigabytes", type=int, default=10, help="the size of the partition (10)")
    parser.add_argument("--segment-megabytes", type=int, default=1024, help="the size of a segment (1024)")
    options = parser.parse_args()
    megabytes = 8 if options.quick else options.segment_megabytes
    count = 10 if options.quick else max(1, options.gigabytes * 1024 // megabytes)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="repair-")))
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        cluster = Cluster(["odradek"] * 2, directory, zookeeper.connect)
        stack.callback(cluster.kill)
        proxies = [stack.enter_context(closing(CountingProxy(each.address))) for each in cluster.brokers]
        for broker, proxy in zip(cluster.brokers, proxies, strict=True):
            broker.settings["advertised.listeners"] = f"PLAINTEXT://{proxy.address}"
        found = measure(cluster, proxies, count, megabytes << 20)
    print(json.dumps(found) if options.json else "\n".join(f"{name}: {size:,}" for name, size in found.items()))
    raise SystemExit(found["transferred bytes"] > found["segment bytes"])


if __name__ == "__main__":
    main()
