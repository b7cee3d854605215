"""What a large group, a long history and many partitions cost one broker, beside Apache Kafka.

    python -m benchmarks.interference.aged [PART...] [--scale 0.1] [--targets odradek,pure,kafka] [--generate]

Prints processor seconds, and what a producer of another topic notices meanwhile. Kafka is 3.9.1, and 4.4.0 for groups;
`pure` is Odradek with its loops uncompiled. The histories are kept in ODRADEK_CACHE; `--generate` only prepares them.
"""

from __future__ import annotations

import argparse
import os
import resource
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from benchmarks.interference.aged import histories
from benchmarks.interference.aged.measure import TOPIC, WAIT_MS, is_writable, until
from benchmarks.interference.aged.requests import Figures
from benchmarks.interference.aged.rows import PARTS
from benchmarks.method import targets
from benchmarks.method.targets import ROOT, BrokerTarget, KafkaTarget, OdradekTarget, start_zookeeper
from odradek.dev.ports import free_ports
from tests.reference import kafka, kraft

_CACHE = Path(os.environ.get("ODRADEK_CACHE", ROOT / ".cache")) / "aged"
_FOREVER = str(2**31 - 1)
_SETTINGS = {
    "auto.create.topics.enable": "false",
    "log.cleaner.backoff.ms": "100",
    "log.retention.ms": "-1",
    "offsets.retention.minutes": "30000",
    "producer.id.expiration.ms": _FOREVER,
    "transactional.id.expiration.ms": _FOREVER,
}


class _Odradek(OdradekTarget):
    is_pure = False

    def environment(self) -> dict[str, str]:
        own = {"PYTHONPYCACHEPREFIX": str(_CACHE / "bytecode"), "ODRADEK_NO_EXTENSIONS": str(int(self.is_pure))}
        return super().environment() | own


class _Kraft(KafkaTarget):
    def command(self, properties: Path) -> list[str]:
        settings = self._settings | kraft.node_settings(self.address, free_ports(1)[0])
        del settings["broker.id"], settings["zookeeper.connect"]
        properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        subprocess.run(kraft.format_command(properties), capture_output=True, check=True)
        return super().command(properties)


@contextmanager
def _start(
    name: str, part: str, scale: float, zookeeper: str, placed: dict[str, str], settings: dict[str, str]
) -> Iterator[BrokerTarget]:
    with tempfile.TemporaryDirectory(dir=_CACHE) as temporary:
        directory = Path(temporary)
        zookeeper, settings = f"{zookeeper}/{directory.name}", _SETTINGS | settings
        target: BrokerTarget
        if name != "kafka":
            target = _Odradek(directory, zookeeper, settings | {"odradek.initial.features": "kafka4"})
            target.is_pure = name == "pure"
        elif part == "groups":
            target = _Kraft(directory, zookeeper, kafka.libraries(kraft.VERSION), settings)
        else:
            target = KafkaTarget(directory, zookeeper, kafka.libraries(), settings)
        for partition, history in placed.items():
            histories.place(histories.generated(_CACHE, history, scale), target.directory / "data" / partition)
        try:
            target.start()
            target.create_topic(TOPIC)
            until(partial(is_writable, target, TOPIC), "the first topic")
            yield target
        finally:
            target.kill()


def _table(rows: dict[str, dict[str, Figures]], names: list[str]) -> Iterator[str]:
    yield f"| work | {' | '.join(names)} | longest wait, ms | rate kept |"
    yield "|---|" + "--:|" * (len(names) + 2)
    for row, by_target in rows.items():
        found = [by_target[name] for name in names]
        waits = " / ".join(f"{each['wait']:.0f}" for each in found if "wait" in each)
        rates = " / ".join(f"{each['rate']:.0%}" for each in found if "rate" in each)
        costs = (f"{each['cpu']:.{2 if each['cpu'] < 100 else 0}f}" for each in found)
        yield f"| {row} | {' | '.join(costs)} | {waits} | {rates} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}; default: all")
    parser.add_argument("--scale", type=float, default=1.0, help="a share of the sizes that the rows name")
    parser.add_argument("--targets", default="odradek,kafka")
    parser.add_argument("--generate", action="store_true")
    arguments = parser.parse_args()
    names = arguments.targets.split(",")
    if unknown := {*arguments.parts} - PARTS.keys() | {*names} - {"odradek", "pure", "kafka"}:
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    if arguments.generate:
        for history in histories.NAMES:
            histories.generated(_CACHE, history, arguments.scale)
        return
    _CACHE.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    targets.START_TIMEOUT_S = WAIT_MS / 1000
    rows: dict[str, dict[str, Figures]] = {}
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as directory:
        server = start_zookeeper(Path(directory))
        try:
            for part in arguments.parts or PARTS:
                for name in names:
                    start = partial(_start, name, part, arguments.scale, server.connect)
                    for row, figures in PARTS[part](start, arguments.scale):
                        rows.setdefault(row, {})[name] = figures
                        print(f"{time.monotonic() - began:4.0f} s", name, row, figures, file=sys.stderr)
        finally:
            server.stop()
    print(*_table(rows, names), sep="\n")


if __name__ == "__main__":
    main()
