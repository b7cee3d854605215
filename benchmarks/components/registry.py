"""The schema registry: start time and memory by number of schemas, and lookups by id a second.

    python -m benchmarks.components.registry [--quick] [--json]

A schema is an Avro record of about 600 bytes in a record batch of its own, and a subject has four versions. The start
lasts from launching the process to its ready line. Memory is the resident size of the registry and its children,
after a registration has started a child. Lookups ask for random ids over 16 connections, one request at a time on each.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import random
import tempfile
import time
from pathlib import Path

from benchmarks.method.targets import CLOCK, children, cpu_seconds, resident_mb
from odradek.client.admin.topics import create_topic
from odradek.client.outgoing import Batch
from odradek.client.producer import Producer, ProducerSettings
from odradek.cluster import Cluster
from odradek.dev.children.child import ODRADEK, ManagedProcess
from odradek.dev.cluster.registry import READY
from odradek.dev.polling import wait_until
from odradek.network.client.cluster_client import ClusterClient
from odradek.registry.records import Schema, Version, compact, version_record

CONNECTIONS = 16
_SETTINGS = ProducerSettings(acks=1, idempotent=False, max_in_flight=16)


def schema_text(number: int) -> str:
    """A different schema for each number."""
    fields = [{"name": f"field_{number}_{n}", "type": ["null", "string"], "default": None} for n in range(9)]
    return compact({"type": "record", "name": "Event", "namespace": "com.example", "fields": fields})


def fill(bootstrap: str, topic: str, count: int) -> None:
    """Create a topic with the ids from 1 to `count`."""
    with ClusterClient(bootstrap, "benchmark", CLOCK, topic_patience_ms=30_000) as client:
        create_topic(client, topic, 1, 1, [("cleanup.policy", "compact")])
        with contextlib.closing(Producer(client, CLOCK, _SETTINGS)) as producer:
            for number in range(1, count + 1):
                schema = Schema("AVRO", schema_text(number))
                subject = f"topic{number // 4}-value"
                record = version_record(Version(subject, number % 4 + 1, number, schema, schema.guid()))
                producer.send((topic, 0), [Batch.of([(CLOCK.wall_ms(), *record, ())])])
                producer.flush(leaving=64)
            producer.flush()


def look_up(address: str, count: int, seconds: float) -> int:
    """The number of lookups that were completed."""
    chance, done = random.Random(1), 0
    with contextlib.ExitStack() as stack:
        connections = [
            stack.enter_context(contextlib.closing(http.client.HTTPConnection(address, timeout=60)))
            for _ in range(CONNECTIONS)
        ]
        for each in connections:
            each.connect()
        # http.client would parse responses more slowly than the registry writes them.
        streams = [stack.enter_context(each.sock.makefile("rb")) for each in connections]
        end = time.perf_counter() + seconds
        while time.perf_counter() < end:
            ids = [chance.randint(1, count) for _ in connections]
            for each, schema_id in zip(connections, ids, strict=True):
                each.sock.sendall(b"GET /schemas/ids/%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % schema_id)
            for stream, schema_id in zip(streams, ids, strict=True):
                length = 0
                while (line := stream.readline()).strip():
                    length = int(line[15:]) if line.startswith(b"Content-Length:") else length
                if b"field_%d_0" % schema_id not in stream.read(length):
                    raise RuntimeError(f"the lookup of id {schema_id} returned something else")
            done += CONNECTIONS
    return done


def register(address: str, count: int) -> None:
    """One new schema, which must get the next id."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        body = compact({"schema": schema_text(0)})
        connection.request("POST", "/subjects/new-value/versions", body, {"Content-Type": "application/json"})
        if (response := json.load(connection.getresponse())).get("id") != count + 1:
            raise RuntimeError(f"the registration returned {response}")


def measure(bootstrap: str, count: int, seconds: float, directory: Path) -> dict[str, float]:
    """The figures of one registry with `count` schemas."""
    topic = f"_schemas-{count}"
    fill(bootstrap, topic, count)
    command = [*ODRADEK, "registry", "--bootstrap-server", bootstrap, "--port=0", f"--topic={topic}"]
    began = time.perf_counter()
    process = ManagedProcess("registry", command, directory / f"{topic}.log", tied=True)
    try:
        wait_until(lambda: READY in process.log_tail() or not process.is_running, CLOCK, 600_000, 10)
        start_s = time.perf_counter() - began
        if READY not in process.log_tail():
            raise RuntimeError(f"the registry did not start:\n{process.log_tail()}")
        start_cpu_s = cpu_seconds(process.pid)
        address = process.log_tail().partition(f"{READY}http://")[2].split()[0]
        register(address, count)
        cpu_before, began = cpu_seconds(process.pid), time.perf_counter()
        lookups = look_up(address, count, seconds)
        return {
            "schemas": count,
            "start, s": round(start_s, 2),
            "start, CPU s": start_cpu_s,
            "lookups/s": round(lookups / (time.perf_counter() - began)),
            "CPU µs/lookup": round((cpu_seconds(process.pid) - cpu_before) / lookups * 1e6),
            "memory, MB": round(sum(map(resident_mb, [process.pid, *children(process.pid)]))),
        }
    finally:
        process.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="200 and 2,000 schemas, and one second of lookups")
    parser.add_argument("--json", action="store_true", help="print JSON instead of a table")
    arguments = parser.parse_args()
    counts, seconds = ((200, 2_000), 1.0) if arguments.quick else ((20_000, 200_000), 10.0)
    with Cluster() as cluster, tempfile.TemporaryDirectory(prefix="odradek-benchmark-") as directory:
        rows = [measure(cluster.bootstrap_servers, count, seconds, Path(directory)) for count in counts]
    if arguments.json:
        print(json.dumps(rows))
        return
    print(f"| {' | '.join(rows[0])} |\n|{'---|' * len(rows[0])}")
    for row in rows:
        print(f"| {' | '.join(f'{each:,}' for each in row.values())} |")


if __name__ == "__main__":
    main()
