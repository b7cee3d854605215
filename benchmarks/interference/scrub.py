"""What the scrub costs producers and consumers while it runs at its default rate.

    python -m benchmarks.interference.scrub [--quick] [--json] [--rounds N] [--data-dir DIR]

One broker has a log of 16 KB batches and one of 170-byte batches. In turn it scrubs nothing, the one and the other,
while one client produces single records, produces batches of 1 MB, and reads the first log from its start. The result
is the median of each figure, and its loss against the samples without a scrub. `idle cores` is the broker's processor
time while no client works.
"""

from __future__ import annotations

import argparse
import json
import statistics
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.interference.beside import (
    SETTINGS,
    Figures,
    batch,
    check,
    connect,
    in_bulk,
    one_at_a_time,
    produce_request,
)
from benchmarks.method.targets import CLOCK, OdradekTarget, cpu_seconds, start_zookeeper
from odradek.broker.admin.configs import BROKER_RESOURCE
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.dev.polling import wait_until
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.describe_log_dirs import DescribableLogDirTopic, DescribeLogDirsRequest
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)

_RATE = "odradek.log.scrub.bytes.per.second"
_DEFAULT_RATE = int(BROKER_KEYS[_RATE].default or 0)
_RECORDS_A_BATCH = 16
_STORED = {"large": (_RECORDS_A_BATCH, 1000), "small": (1, 100)}
_WAIT_MS = 300_000


def _prepare(connection: Connection, seconds: float) -> int:
    """Logs that outlast a sample's scrub. Returns the end offset of the first."""
    kept = [CreatableTopicConfig(name="retention.bytes", value="-1")]
    topics = [
        CreatableTopic(name=name, num_partitions=1, replication_factor=1, configs=kept if name in _STORED else [])
        for name in (*_STORED, "singles", "bulk")
    ]
    connection.call(CreateTopicsRequest(topics=topics, timeout_ms=20_000), 5)

    def is_led(name: str) -> bool:
        answer = connection.call(produce_request(name, batch(1, 100)), 7)
        return not answer.responses[0].partition_responses[0].error_code

    if not wait_until(lambda: all(is_led(each.name) for each in topics), CLOCK, _WAIT_MS):
        raise RuntimeError("the topics have no leader")
    counts = {}
    for name, shape in _STORED.items():
        request = produce_request(name, data := batch(*shape))
        counts[name] = int((6 * seconds + 2) * _DEFAULT_RATE / (len(data) + 4096))
        for _ in range(counts[name]):
            check(connection.call(request, 7))
    return counts["large"] * _RECORDS_A_BATCH


def _pending(connection: Connection, start: str | None = None) -> int:
    topics = [] if start is None else [DescribableLogDirTopic(topic=start, partitions=[0])]
    request = DescribeLogDirsRequest(topics=topics, include_damage=True, start_scrub=start is not None)
    return int(connection.call(request, 4).scrub_pending)


def _set_rate(connection: Connection, rate: int) -> None:
    config = AlterableConfig(name=_RATE, config_operation=0, value=str(rate))
    resource = AlterConfigsResource(resource_type=BROKER_RESOURCE, resource_name="", configs=[config])
    answer = connection.call(IncrementalAlterConfigsRequest(resources=[resource]), 0).responses[0]
    if answer.error_code:
        raise RuntimeError(f"{answer}")
    time.sleep(0.5)  # the response does not mean that the broker has applied it


def _consume(connection: Connection, seconds: float, end_offset: int) -> Figures:
    offset, size, began = 0, 0, time.perf_counter()
    while (took := time.perf_counter() - began) < seconds:
        partition = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
        answer = connection.call(FetchRequest(topics=[FetchTopic(topic="large", partitions=[partition])]), 11)
        check(answer)
        size += len(answer.responses[0].partitions[0].records)
        offset = (offset + 64 * _RECORDS_A_BATCH) % end_offset
    return {"fetched MB/s": size / took / 1e6}


def _sample(connection: Connection, pid: int, scrubbed: str | None, seconds: float, end_offset: int) -> Figures:
    if scrubbed is not None:
        _set_rate(connection, _DEFAULT_RATE)
        _pending(connection, scrubbed)
    used = cpu_seconds(pid)
    time.sleep(seconds)
    found = {"idle cores": (cpu_seconds(pid) - used) / seconds}
    found |= (
        one_at_a_time(connection, seconds) | in_bulk(connection, seconds) | _consume(connection, seconds, end_offset)
    )
    if scrubbed is not None and not _pending(connection):
        raise RuntimeError("the scrub ended before the measurement")
    _set_rate(connection, 0)  # the rest is checked without a limit
    if not wait_until(lambda: not _pending(connection), CLOCK, _WAIT_MS):
        raise RuntimeError("the scrub does not end")
    return found


def _run(directory: Path, rounds: int, seconds: float) -> dict[str, Figures]:
    samples: dict[str, list[Figures]] = {}
    with ExitStack() as stack:
        server = start_zookeeper(directory)
        stack.callback(server.stop)
        settings = {**SETTINGS, _RATE: "0", "log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "0"}
        target = OdradekTarget(directory, server.connect, settings | {"log.segment.delete.delay.ms": "0"})
        stack.callback(target.stop)
        target.start()
        connection = stack.enter_context(connect(target.address))
        end_offset = _prepare(connection, seconds)
        for _ in range(rounds):
            for name in (None, *_STORED):
                found = _sample(connection, target.pid, name, seconds, end_offset)
                samples.setdefault(name or "nothing", []).append(found)
    return {name: {key: statistics.median(s[key] for s in of) for key in of[0]} for name, of in samples.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="one short round, which only shows that it works")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--data-dir", type=Path)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=arguments.data_dir) as directory:
        found = _run(Path(directory), *((1, 0.3) if arguments.quick else (arguments.rounds, 2.0)))
    if arguments.json:
        print(json.dumps(found))
        return
    for name, figures in found.items():
        print(f"scrubbing {name}")
        for key, value in figures.items():
            loss = f"  loss {1 - value / found['nothing'][key]:.1%}" if key.endswith("/s") and name != "nothing" else ""
            print(f"  {key:14}{value:12.3f}{loss}")


if __name__ == "__main__":
    main()
