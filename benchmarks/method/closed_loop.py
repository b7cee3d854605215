"""One window of load from raw clients: each sends its next request when it has the response to the last."""

from __future__ import annotations

import select
import time
from collections.abc import Mapping, Sequence

from benchmarks.method.raw_clients import WAIT_S, Fetcher, Producer, Writer

PARK_S = 0.001
"""The time that a broker has to park a fetch before the record is sent."""


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _ready(poll: select.epoll) -> list[tuple[int, int]]:
    if not (ready := poll.poll(WAIT_S)):
        raise RuntimeError(f"no response for {WAIT_S} s")
    return ready


def write(writers: Sequence[Writer], seconds: float, tailing: Sequence[Fetcher] = ()) -> int:
    """Send for `seconds`, wait for the last responses and return the number of acknowledged requests.

    `tailing` consumers have a fetch in flight before and after, and read the one partition that gets one record a
    request. The window ends when each of them has every acknowledged record.
    """
    before = sum(each.acknowledged for each in writers)
    by_descriptor = {each.socket.fileno(): each for each in writers}
    fetchers = {each.socket.fileno(): each for each in tailing}
    with select.epoll() as poll:
        for descriptor in (*by_descriptor, *fetchers):
            poll.register(descriptor, select.EPOLLIN)
        until = time.perf_counter() + seconds
        for each in writers:
            each.send(_now_ms())
        in_flight = len(writers)
        while in_flight:
            ready = _ready(poll)
            now_ms, goes_on = _now_ms(), time.perf_counter() < until
            for descriptor, _ in ready:
                if (writer := by_descriptor.get(descriptor)) is None:
                    fetchers[descriptor].receive()
                    fetchers[descriptor].send()
                    continue
                writer.receive()
                if goes_on:
                    writer.send(now_ms)
                else:
                    in_flight -= 1
                    poll.unregister(descriptor)
        end = sum(each.acknowledged for each in writers)
        _catch_up(poll, fetchers, end)
    return end - before


def _catch_up(poll: select.epoll, fetchers: Mapping[int, Fetcher], end: int) -> None:
    deadline = time.perf_counter() + WAIT_S
    while any(each.offset != end for each in fetchers.values()):
        if time.perf_counter() > deadline:
            raise RuntimeError(f"not every consumer reached offset {end} within {WAIT_S} s")
        for descriptor, _ in _ready(poll):
            fetchers[descriptor].receive()
            fetchers[descriptor].send()


def end_to_end(producer: Producer, fetcher: Fetcher, seconds: float) -> list[float]:
    """The milliseconds from sending each record to receiving it in a fetch that was waiting, sorted."""
    took: list[float] = []
    until = time.perf_counter() + seconds
    while not took or time.perf_counter() < until:
        fetcher.send()
        time.sleep(PARK_S)
        now_ms, began = _now_ms(), time.perf_counter()
        producer.send(now_ms)
        while not fetcher.receive():
            if time.perf_counter() - began > WAIT_S:
                raise RuntimeError(f"a record was not delivered within {WAIT_S} s")
            fetcher.send()
        took.append((time.perf_counter() - began) * 1000)
        producer.receive()
    return sorted(took)


def reread(fetchers: Sequence[Fetcher], ends: Mapping[int, int], seconds: float) -> int:
    """Fetch for `seconds`, from offset 0 again at each partition's end offset. Returns the number of records."""
    by_descriptor = {each.socket.fileno(): each for each in fetchers}
    records = 0
    with select.epoll() as poll:
        until = time.perf_counter() + seconds
        for descriptor, fetcher in by_descriptor.items():
            poll.register(descriptor, select.EPOLLIN)
            fetcher.send()
        while by_descriptor:
            for descriptor, _ in _ready(poll):
                fetcher = by_descriptor[descriptor]
                records += fetcher.receive()
                fetcher.offset %= ends[fetcher.partition]
                if time.perf_counter() < until:
                    fetcher.send()
                else:
                    poll.unregister(descriptor)
                    del by_descriptor[descriptor]
    return records
