"""What a piece of work costs a broker, and the producer of another topic."""

from __future__ import annotations

import contextlib
import multiprocessing
import time
from collections.abc import Callable, Iterable
from multiprocessing.connection import Connection as Pipe
from pathlib import Path

from benchmarks.interference.aged.requests import Figures, batch, check, connect, produce_request
from benchmarks.method.targets import CLOCK, TICKS, Target, children, cpu_seconds
from odradek.network.protocol.messages.produce import PartitionProduceData
from odradek.timer.polling import wait_until

TOPIC = "bystander"
WAIT_MS = 600_000
_BASELINE_S = 0.5
_REST_S, _MOST_RESTS = 0.3, 10


def until(condition: Callable[[], object], what: str) -> None:
    if not wait_until(lambda: bool(condition()), CLOCK, WAIT_MS):
        raise RuntimeError(f"timed out: {what}")


def used(target: Target) -> float:
    """Processor seconds of the broker and its helper processes, also those that have ended."""
    return used_by(target.pid)


def used_by(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()
    total = cpu_seconds(pid) + (int(fields[13]) + int(fields[14])) / TICKS
    for child in children(pid):
        with contextlib.suppress(OSError):
            total += cpu_seconds(child)
    return total


def at_rest(seconds: Callable[[], float]) -> float:
    """These processor seconds, once they hardly grow."""
    now = seconds()
    for _ in range(_MOST_RESTS):
        time.sleep(_REST_S)
        earlier, now = now, seconds()
        if now - earlier < 0.1 * _REST_S:
            break
    return now


def alone(target: Target, work: Callable[[], object]) -> Figures:
    """From rest to rest, so that it includes what the broker finishes in the background."""
    before = at_rest(lambda: used(target))
    work()
    return {"cpu": at_rest(lambda: used(target)) - before}


def is_writable(target: Target, topic: str, partition: int = 0) -> bool:
    request = produce_request(topic, batch(1, 100, first_key=0))
    request.topic_data[0].partition_data[0].index = partition
    with connect(target.address) as connection:
        return not connection.call(request, 7).responses[0].partition_responses[0].error_code


def write_each(address: str, topic: str, partitions: Iterable[int]) -> None:
    """One record for each partition, acknowledged by all replicas."""
    records = batch(1, 100)
    request = produce_request(topic, records)
    request.acks, request.timeout_ms = -1, WAIT_MS
    request.topic_data[0].partition_data = [PartitionProduceData(index=each, records=records) for each in partitions]
    with connect(address) as connection:
        check(connection.call(request, 7, WAIT_MS))


def _produce(address: str, pipe: Pipe) -> None:
    """Reports the rate and the longest wait each time it is asked, until it is sent False."""
    request = produce_request(TOPIC, batch(1, 100))
    with connect(address) as connection:
        while True:
            count, longest = 0, 0.0
            began = last = time.perf_counter()
            while not count or count % 8 or not pipe.poll():
                check(connection.call(request, 7))
                now = time.perf_counter()
                count, longest, last = count + 1, max(longest, now - last), now
            pipe.send((count / (last - began), longest))
            if not pipe.recv():
                return


def beside(target: Target, work: Callable[[], object]) -> Figures:
    """The longest wait of a producer that sends one record at a time, and the share of its rate that it keeps."""
    ours, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=_produce, args=(target.address, theirs))
    process.start()
    theirs.close()
    try:
        reports = []
        for phase in (lambda: time.sleep(_BASELINE_S), lambda: time.sleep(_BASELINE_S), work):
            phase()
            ours.send(phase is not work)
            reports.append(ours.recv())
    finally:
        process.kill()
        process.join()
    return {"wait": reports[2][1] * 1000, "rate": reports[2][0] / reports[1][0]}
