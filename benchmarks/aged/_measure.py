"""What a piece of work costs a broker, and the producer of another topic."""

from __future__ import annotations

import contextlib
import multiprocessing
import time
from collections.abc import Callable
from multiprocessing.connection import Connection as Pipe
from pathlib import Path

from benchmarks.beside import Figures, batch, check, connect, produce_request
from benchmarks.targets import CLOCK, TICKS, Target, children, cpu_seconds
from odradek.dev.polling import wait_until

TOPIC = "bystander"
WAIT_MS = 600_000
_BASELINE_S = 0.5
_REST_S, _MOST_RESTS = 0.3, 10


def until(condition: Callable[[], object], what: str) -> None:
    if not wait_until(lambda: bool(condition()), CLOCK, WAIT_MS):
        raise RuntimeError(f"timed out: {what}")


def used(target: Target) -> float:
    """Processor seconds of the broker and its helper processes, also those that have ended."""
    fields = Path(f"/proc/{target.pid}/stat").read_text().rsplit(") ", 1)[1].split()
    total = cpu_seconds(target.pid) + (int(fields[13]) + int(fields[14])) / TICKS
    for child in children(target.pid):
        with contextlib.suppress(OSError):
            total += cpu_seconds(child)
    return total


def _used_at_rest(target: Target) -> float:
    now = used(target)
    for _ in range(_MOST_RESTS):
        time.sleep(_REST_S)
        earlier, now = now, used(target)
        if now - earlier < 0.1 * _REST_S:
            break
    return now


def alone(target: Target, work: Callable[[], object]) -> Figures:
    """From rest to rest, so that it includes what the broker finishes in the background."""
    before = _used_at_rest(target)
    work()
    return {"cpu": _used_at_rest(target) - before}


def is_writable(target: Target, topic: str, partition: int = 0) -> bool:
    request = produce_request(topic, batch(1, 100, first_key=0))
    request.topic_data[0].partition_data[0].index = partition
    with connect(target.address) as connection:
        return not connection.call(request, 7).responses[0].partition_responses[0].error_code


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
