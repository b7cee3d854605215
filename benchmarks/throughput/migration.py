"""`odradek migrate` beside MirrorMaker 2: rate and peak memory, with the same source and target of one broker each.

The rate counts from the first tenth of the records on the target, so it leaves out each program's start. MirrorMaker
has two tasks and the heap of its start script. It delivers at least once, which is its faster mode.
"""

from __future__ import annotations

import contextlib
import os
import re
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.method.commands import add_tree_option, odradek, trees_of
from benchmarks.method.rounds import Found, Workloads, parser_of, report, run_rounds
from benchmarks.method.targets import CLOCK, cpu_seconds, start_zookeeper
from benchmarks.method.warm_up import NO_WARM_UP
from odradek.client.admin.origins import write_origins
from odradek.client.groups.offsets import end_offsets
from odradek.copying.copier.appender import PieceAppender
from odradek.copying.copier.sides import Piece
from odradek.dev.zookeeper.apache import find_java
from odradek.log.records.record import BatchBuilder
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import Filling
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.platform.children.child import ManagedProcess
from tests.applications.packages import jars
from tests.support.cluster import ROOT, Cluster, python_environment, running_cluster

_LIMIT_S = 600
_PIECE_BYTES = 2 << 20
_MIRROR_MAKER = """\
clusters = old, new
old.bootstrap.servers = {old}
new.bootstrap.servers = {new}
old->new.enabled = true
old->new.topics = {topic}
tasks.max = 2
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
old.consumer.isolation.level = read_committed
offset-syncs.topic.location = target
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
"""


class Backlog(NamedTuple):
    """The content of the source's topic."""

    partitions: int
    batch_records: int
    record_bytes: int
    records: int

    @property
    def name(self) -> str:
        return f"{'small' if self.batch_records == 1 else 'large'} batches, {self.partitions} partitions"


BACKLOGS = [Backlog(count, *shape) for shape in ((1, 100, 1_000_000), (100, 1000, 500_000)) for count in (10, 1000)]
_TOPIC = "backlog"


def _load(cluster: Cluster, backlog: Backlog) -> int:
    """Write the topic, and return its number of records."""
    builder = BatchBuilder()
    for _ in range(backlog.batch_records):
        builder.append(CLOCK.wall_ms(), None, os.urandom(backlog.record_bytes))
    unnumbered, step = bytes(builder.build())[8:], backlog.batch_records
    bases = range(0, max(step, backlog.records // backlog.partitions), step)
    per_piece = max(1, _PIECE_BYTES // len(unnumbered))
    cluster.create_topic(_TOPIC, partitions=backlog.partitions)
    with cluster.client() as client:
        write_origins(client, {_TOPIC: Filling(ZERO_UUID)})
        appender = PieceAppender(client)
        for part in (bases[at : at + per_piece] for at in range(0, len(bases), per_piece)):
            data = bytearray().join(base.to_bytes(8) + unnumbered for base in part)
            for number in range(backlog.partitions):
                appender.append([Piece(TopicPartition(_TOPIC, number), part[0], part[-1] + step, data)])
        appender.flush()
    return len(bases) * step * backlog.partitions


def _odradek(old: Cluster, new: Cluster, directory: Path) -> list[str]:
    return odradek("migrate", "--from", old.bootstrap, "-b", new.bootstrap)


def _mirror_maker(old: Cluster, new: Cluster, directory: Path) -> list[str]:
    settings = directory / "mm2.properties"
    settings.write_text(_MIRROR_MAKER.format(old=old.bootstrap, new=new.bootstrap, topic=_TOPIC))
    options = ["-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    main_class = "org.apache.kafka.connect.mirror.MirrorMaker"
    return [find_java(), *options, "-cp", f"{jars('connect-3')}/*", main_class, str(settings), "--clusters", "new"]


def _measure(
    zookeeper: str, make: Callable[[Cluster, Cluster, Path], list[str]], tree: Path, backlog: Backlog
) -> Found:
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        old, new = (
            stack.enter_context(running_cluster(["odradek"], directory / each, f"{zookeeper}/{directory.name}{each}"))
            for each in ("old", "new")
        )
        total, client = _load(old, backlog), stack.enter_context(new.client())
        new.create_topic(_TOPIC, partitions=backlog.partitions)
        partitions = [TopicPartition(_TOPIC, number) for number in range(backlog.partitions)]
        command, log = make(old, new, directory), directory / "copier.log"
        process = ManagedProcess("the copier", command, log, environment=python_environment(), directory=tree)
        stack.callback(process.kill)
        deadline, copied, first = time.perf_counter() + _LIMIT_S, 0, (0.0, 0, 0.0)
        while copied < total:
            if time.perf_counter() > deadline or not process.is_running:
                raise RuntimeError(f"{copied} of {total} records were copied: {log.read_text()[-1000:]}")
            time.sleep(0.02 + backlog.partitions / 10_000)
            with contextlib.suppress(ApiError):
                copied = sum(end_offsets(client, partitions).values())
            if first[1] < total // 10 and copied < total:
                first = time.perf_counter(), copied, cpu_seconds(process.pid)
        seconds, records = time.perf_counter() - (first[0] or deadline - _LIMIT_S), total - first[1]
        (peak_kb,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
        return {
            "records/s": records / seconds,
            "MB/s": records * backlog.record_bytes / seconds / 1e6,
            "µs of the copier's CPU time for a record": (cpu_seconds(process.pid) - first[2]) / records * 1e6,
            "MB of memory": int(peak_kb) / 1024,
        }


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--scale", type=float, default=1, help="multiply the number of records")
    parser.add_argument("--tools", default="odradek,kafka", help="odradek, kafka (MirrorMaker 2) or both")
    add_tree_option(parser)
    options = parser.parse_args()
    copiers = {name: (_odradek, tree) for name, tree in trees_of(options).items()} | {"kafka": (_mirror_maker, ROOT)}
    scale = options.scale / (10 if options.quick else 1)
    backlogs = [each._replace(records=int(each.records * scale)) for each in BACKLOGS]
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        zookeeper = start_zookeeper(Path(name))
        stack.callback(zookeeper.stop)

        def workloads(tool: str, _: int) -> Workloads:
            make, tree = copiers[tool]
            return {each.name: partial(_measure, zookeeper.connect, make, tree, each) for each in backlogs}

        tools = {tool: partial(workloads, tool) for tool in [*options.tools.split(","), *map(str, options.tree)]}
        outcome = run_rounds(tools, options.rounds or (1 if options.quick else 3), options.only, NO_WARM_UP)
    report(outcome, options.json)


if __name__ == "__main__":
    main()
