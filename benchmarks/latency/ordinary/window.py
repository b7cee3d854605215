"""One window of a load: a new producer sends at a fixed rate, and new consumers time each record."""

from __future__ import annotations

import random
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from benchmarks.latency.ordinary.results import Figures
from benchmarks.latency.ordinary.sides import Side
from benchmarks.latency.ordinary.worker import SECOND, Job, Schedule
from benchmarks.matrix.measure import COMPILING
from benchmarks.matrix.records import event
from benchmarks.method.rounds import percentile
from benchmarks.method.targets import ROOT, cpu_seconds
from odradek.dev.zookeeper.apache import find_java
from tests.reference import kraft
from tests.reference.kafka import libraries
from tests.support.polling import is_readable

LIBRARIES = ("librdkafka", "Java", "kafka-python", "aiokafka")
_TIMEOUT_S = 60
_BEHIND_MS = 100
_BUSY_CLIENT = 0.6
"""The share of a core from which a client, which competes with the brokers, may itself be the limit."""


@dataclass(frozen=True)
class Load:
    rate: int
    burst: int = 1
    is_idempotent: bool = False
    library: str = "librdkafka"
    is_secure: bool = False
    consumers: int = 1
    """Each reads all partitions."""

    def __str__(self) -> str:
        pace = f"{self.burst} records and a flush" if self.burst > 1 else f"{self.rate:,} a second"
        return f"{self.library}: {pace}{', idempotent' if self.is_idempotent else ''}"


@dataclass(frozen=True)
class Timing:
    seconds: float
    lead_s: float = 1
    """The load runs for this long before it is timed."""
    drain_s: float = 3
    """A record that has not arrived this long after the window counts as not delivered."""
    limit_ms: int = 0
    """If set, the window raises `TooSlow` as soon as its 99th percentile must exceed this."""


class TooSlow(Exception):
    """A window has missed its `limit_ms`."""


@cache
def records() -> list[tuple[bytes, bytes]]:
    """The keys and values that every producer sends in turn."""
    draw = random.Random(0)
    return [event(draw)[:2] for _ in range(5000)]


class _Worker:
    def __init__(self, library: str, role: str, file: Path) -> None:
        program = "transactor" if role == "transactor" else "worker"
        command = [sys.executable, "-m", f"benchmarks.latency.ordinary.{program}"]
        if library == "Java":
            # The second compiler would compete with the brokers for minutes, and so favour the side that runs last.
            command = [find_java(), "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=OFF"]
            source = Path(__file__).with_name(f"{program.title()}.java")
            command += ["-cp", f"{libraries(kraft.VERSION)}/*", str(source)]
        self._name, pipe = f"the {library} {role}", subprocess.PIPE
        self.process = subprocess.Popen([*command, role, file, library], stdin=pipe, stdout=pipe, text=True, cwd=ROOT)

    def tell(self, *words: object) -> None:
        print(*words, file=self.process.stdin, flush=True)

    def responds(self, timeout_s: float) -> bool:
        return bool(is_readable(self.process.stdout, timeout_s))  # type: ignore[no-untyped-call]

    def read(self, busy_s: float = 0) -> str:
        assert self.process.stdout is not None
        if not self.responds(busy_s + _TIMEOUT_S) or not (line := self.process.stdout.readline()):
            raise RuntimeError(f"{self._name} has ended or does not respond")
        return str(line)

    def delays_ms(self) -> list[float]:
        self.tell()
        return [int(each) / 1000 for each in self.read().split()]

    def close(self) -> None:
        with self.process:
            self.process.kill()


class Clients:
    """Runs windows. A Python worker is killed after each, with its backlog, whereas the JVMs are kept."""

    def __init__(self, directory: Path) -> None:
        self._file = directory / "records"
        self._file.write_bytes(b"\n".join(map(b"\t".join, records())))
        self._jvms: list[_Worker] = []
        self._transactors: dict[str, _Worker] = {}

    def close(self) -> None:
        while self._jvms:
            self._jvms.pop().close()
        while self._transactors:
            self._transactors.popitem()[1].close()

    @contextmanager
    def transactor(self, library: str) -> Iterator[_Worker]:
        """The process of a library's transactional workers, which is kept unless its job fails."""
        if library not in self._transactors:
            self._transactors[library] = _Worker(library, "transactor", self._file)
        with ExitStack() as stack:
            stack.callback(self.close)
            yield self._transactors[library]
            stack.pop_all()

    @contextmanager
    def _workers(self, load: Load) -> Iterator[list[_Worker]]:
        new = (_Worker(load.library, role, self._file) for role in ("producer", *["consumer"] * load.consumers))
        with ExitStack() as stack:
            if load.library == "Java":
                stack.callback(self.close)  # only after a failure, which leaves them in the middle of a job
                self._jvms = self._jvms or list(new)
                yield self._jvms
                stack.pop_all()
            else:
                yield [stack.enter_context(closing(each)) for each in new]

    def window(self, side: Side, topic: str, load: Load, timing: Timing) -> Figures:
        servers, settings = side.secure_access if load.is_secure else (side.cluster.bootstrap, {})
        with self._workers(load) as workers:
            producer, *consumers = workers
            job = Job(servers, topic, side.end_offsets(topic), settings)
            idempotence = {"enable.idempotence": "true"} if load.is_idempotent else {}
            producer.tell(job._replace(settings=settings | idempotence).line())
            for each in consumers:
                each.tell(job.line())
            for each in workers:
                each.read()
            schedule = _schedule(load, timing)
            for each in workers:
                each.tell(*schedule)
            time.sleep(timing.lead_s)
            cpu = _cpu_shares(side, workers, timing)
            for each in consumers:
                each.read()
            delays = [delay for each in consumers for delay in each.delays_ms()]
            expected = schedule.timed * len(consumers)
            if timing.limit_ms and sum(each <= timing.limit_ms for each in delays) < 0.99 * expected:
                raise TooSlow(", ".join(f"{name} {share:.0%}" for name, share in cpu.items()))
            producer.read()
            sent = sorted(producer.delays_ms())
        notes = {
            "the producer fell behind": len(sent) < schedule.timed or percentile(sent, 90) > _BEHIND_MS,
            **{f"the {role} was busy": cpu[role] > _BUSY_CLIENT for role in ("producer", "consumer")},
            "compiling": cpu.pop("compilers") > COMPILING,
        }
        return {
            **latencies(delays, expected, timing.drain_s * 1000),
            **{f"CPU %, {name}": 100 * share for name, share in cpu.items()},
            "notes": "; ".join(note for note, applies in notes.items() if applies),
        }


def latencies(delays_ms: Sequence[float], expected: int, drain_ms: float) -> Figures:
    """A missing record is known only to take more than `drain_ms`, and so is a percentile that it could affect."""
    missing = expected - len(delays_ms)
    ordered = sorted([*delays_ms, *[drain_ms] * missing])
    found: Figures = {}
    for name, percent in (("median ms", 50), ("p99 ms", 99)):
        value = percentile(ordered, percent)
        found[name] = f"> {value:,.0f}" if missing and value >= drain_ms else value
    return {**found, "delivered %": 100 * len(delays_ms) / expected}


def _schedule(load: Load, timing: Timing) -> Schedule:
    start = time.monotonic_ns() + int(timing.lead_s * SECOND)
    stop = start + int((timing.seconds + timing.drain_s) * SECOND)
    untimed, timed = (int(each * load.rate / load.burst) * load.burst for each in (timing.lead_s, timing.seconds))
    return Schedule(start, stop, load.rate, load.burst, untimed, max(timed, load.burst), timing.limit_ms * 1000)


def _cpu_shares(side: Side, workers: Sequence[_Worker], timing: Timing) -> dict[str, float]:
    """Shares of one core during the window, which a consumer with a limit can end early."""
    producer, consumer, *_ = (each.process for each in workers)

    def used() -> dict[str, float]:
        clients = {"producer": cpu_seconds(producer.pid), "consumer": cpu_seconds(consumer.pid)}
        return {"compilers": side.compiler_seconds(), "brokers": side.brokers.cpu_seconds(), **clients}

    before, began = used(), time.monotonic()
    if timing.limit_ms:
        workers[1].responds(timing.seconds)
    else:
        time.sleep(timing.seconds)
    return {name: (after - before[name]) / (time.monotonic() - began) for name, after in used().items()}
