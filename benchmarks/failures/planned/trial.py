"""Replaces the leaders of a running cluster again and again while producers write, and judges what they were told."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from itertools import pairwise
from pathlib import Path
from typing import Final

from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from odradek.timer.polling import wait_until
from tests.peers import sarama
from tests.peers.sources import kept
from tests.support.cluster import CLOCK, Cluster
from tests.support.paths import ROOT
from tests.support.replication import read_back, wait_in_sync

PARTITIONS: Final = 6
RATE: Final = 200
_CALM_S: Final = 1.5


@dataclass
class Tally:
    acknowledged: int
    lost: int
    stored_twice: int
    out_of_order: int
    """The records that follow a later one in their partition."""
    gaps_ms: list[float]
    """For each round, the longest time between two acknowledgements of one partition."""


def elect(cluster: Cluster, topics: Sequence[str], number: int) -> None:
    """Every partition gets another preferred leader, which is then elected."""
    orders = [_replicas(cluster, each + number + 1) for each in range(PARTITIONS)]
    moves = [ReassignablePartition(partition_index=index, replicas=order) for index, order in enumerate(orders)]
    with cluster.client() as client:
        request = AlterPartitionReassignmentsRequest(
            topics=[ReassignableTopic(name=it, partitions=moves) for it in topics]
        )
        client.call_controller(request)
        time.sleep(_CALM_S)
        elected = client.call_controller(ElectLeadersRequest(topic_partitions=None)).replica_election_results
    assert not any(each.error_code for topic in elected for each in topic.partition_result), elected
    time.sleep(_CALM_S)


def restart(cluster: Cluster, topics: Sequence[str], _: int) -> None:
    for broker in cluster.brokers:
        broker.stop()
        broker.start()
        cluster.wait_ready()
        for topic in topics:
            wait_in_sync(cluster, topic)
        time.sleep(_CALM_S)


Change = Callable[[Cluster, Sequence[str], int], None]
CHANGES: Final[dict[str, Change]] = {"elections": elect, "restarts": restart}


def run(cluster: Cluster, change: Change, rounds: int, clients: Sequence[str]) -> dict[str, Tally]:
    """Each client has its own topic."""
    assignment = [_replicas(cluster, each) for each in range(PARTITIONS)]
    topics = {each: cluster.create_topic(assignment=assignment, min_isr=2) for each in clients}
    programs = {each: _program(each) for each in clients}
    with tempfile.TemporaryDirectory(prefix="planned-") as name:
        outputs = {each: Path(name, each) for each in clients}
        with ExitStack() as stack:
            for client, output in outputs.items():
                stack.enter_context(_writing(programs[client], cluster.bootstrap, topics[client], output))
            assert wait_until(lambda: all(each.stat().st_size for each in outputs.values()), CLOCK, 60_000, 100)
            time.sleep(_CALM_S)
            marks = [time.time()]
            for number in range(rounds):
                change(cluster, list(topics.values()), number)
                marks.append(time.time())
        printed = {client: output.read_text() for client, output in outputs.items()}
    return {each: tally(printed[each], read_back(cluster, topics[each], PARTITIONS), marks) for each in clients}


def tally(printed: str, stored: Mapping[int, Sequence[bytes]], marks: Sequence[float]) -> Tally:
    """`printed` is a writer's output, and `marks` are the times between which the rounds lie."""
    acknowledged, copies = set(), Counter(int(value) for values in stored.values() for value in values)
    times: dict[str, list[float]] = {}
    for number, partition, at in map(str.split, printed.splitlines()):
        acknowledged.add(int(number))
        times.setdefault(partition, []).append(float(at))
    gaps = [pair for each in times.values() for pair in pairwise(each)]
    return Tally(
        len(acknowledged),
        len(acknowledged - copies.keys()),
        sum(count > 1 for count in copies.values()),
        sum(int(one) > int(other) for values in stored.values() for one, other in pairwise(dict.fromkeys(values))),
        [1000 * max((b - a for a, b in gaps if began <= a < ended), default=0) for began, ended in pairwise(marks)],
    )


def _replicas(cluster: Cluster, turn: int) -> list[int]:
    ids = [each.broker_id for each in cluster.brokers]
    return ids[turn % len(ids) :] + ids[: turn % len(ids)]


def _program(client: str) -> list[str]:
    return [str(_sarama_writer())] if client == "sarama" else [sys.executable, "-m", f"{__package__}.writer", client]


@contextmanager
def _writing(program: list[str], servers: str, topic: str, output: Path) -> Iterator[None]:
    with output.open("w") as printed:
        process = subprocess.Popen(
            [*program, servers, topic, str(RATE)], stdin=subprocess.PIPE, stdout=printed, cwd=ROOT
        )
    try:
        yield
        process.communicate(timeout=120)
        assert process.returncode == 0, f"{program} has failed"
    finally:
        process.kill()
        process.wait()


@cache
def _sarama_writer() -> Path:
    """Go fetches sarama at the first call."""
    folder = kept(f"sarama-writer-{sarama.VERSION}")
    folder.mkdir(parents=True, exist_ok=True)
    shutil.copy(Path(__file__).with_name("writer.go"), folder)
    if not (folder / "go.sum").exists():
        (folder / "go.mod").write_text(f"module writer\n\nrequire github.com/IBM/sarama {sarama.VERSION}\n")
    subprocess.run(["go", "build", "-mod=mod", "-o", "writer", "."], cwd=folder, check=True)
    return folder / "writer"
