"""A broker whose process for conversions is there when it is needed, dies, and is gone with the broker."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from typing import Any

from benchmarks.method.targets import children
from odradek.log.records.old_formats import encode_message, iter_entries
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.polling import eventually

VALUES = [b"%d" % number * 100 for number in range(100)]


def test_old_consumers_are_served_with_and_without_it(tmp_path: Path, zookeeper: str) -> None:
    with running_cluster(["odradek"], tmp_path, f"{zookeeper}/down-conversion") as cluster:
        (broker,) = cluster.brokers
        assert broker.process is not None
        broker_pid = broker.process.pid

        def fetch(topic: str, version: int = 2) -> list[bytes | None]:
            answer = wire.fetch(broker, topic, 0, version=version)
            entries = iter_entries(bytes(answer.records or b""))  # type: ignore[arg-type]
            return [record.value for entry in entries for record in iter_records(entry)]

        topic = cluster.create_topic()
        wire.produce(broker, topic, wire.batch(VALUES))
        assert fetch(topic, version=4) == VALUES
        assert children(broker_pid) == []
        assert fetch(topic) == VALUES
        (pid,) = children(broker_pid)
        assert fetch(topic, version=0) == VALUES
        os.kill(pid, signal.SIGKILL)
        assert fetch(topic) == VALUES
        assert (
            "converting in the broker process until a new conversion process is available"
            in broker.log_file.read_text()
        )

        def another() -> bool:
            assert fetch(topic) == VALUES
            return children(broker_pid) not in ([], [pid])

        eventually(another, "another process begins after a while")
        (pid,) = children(broker_pid)
        assert broker.stop() == 0
        assert not Path(f"/proc/{pid}").exists()


def test_old_producers_are_served_with_and_without_it(tmp_path: Path, chroot: str) -> None:
    with running_cluster(["odradek"], tmp_path, chroot) as cluster:
        (broker,) = cluster.brokers
        assert broker.process is not None
        topic = cluster.create_topic()
        messages = [encode_message(1, 0, wire.now_ms(), None, value) for value in VALUES]
        large = b"".join(messages)

        def produce(data: bytes) -> tuple[int, int]:
            answer = wire.produce(broker, topic, data, version=2)
            return answer.error_code, answer.base_offset

        assert produce(messages[0]) == (0, 0)
        assert children(broker.process.pid) == []
        with wire.connected(broker) as waiting:
            waiting.send_request(wire.fetch_request(topic, 1, max_wait_ms=600_000, min_bytes=1), wire.FETCH_VERSION)
            assert produce(large) == (0, 1)
            woken: Any = waiting.receive_response()
            assert len(wire.records_of(woken.responses[0].partitions[0])) == len(VALUES)
        assert produce(large[:-1] + b"?") == (ErrorCode.CORRUPT_MESSAGE, -1)
        (pid,) = children(broker.process.pid)
        os.kill(pid, signal.SIGKILL)
        assert produce(large) == (0, 1 + len(VALUES))
        assert [each.value for each in wire.records_of(wire.fetch(broker, topic, 1))] == VALUES * 2
