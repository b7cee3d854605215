"""A broker's CPU for a write and its read at the log's end, where files never show in the page cache.

    python -m benchmarks.throughput.tail_reads [--rounds N] [--tree DIR]...

The brokers imitate ZFS: no page counts as resident, and reads with `RWF_NOWAIT` are not supported. Each `--tree` is
another copy of the source, such as an earlier release. The brokers alternate, and the median round of each is printed.
"""

from __future__ import annotations

import argparse
import os
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.targets import start_zookeeper
from tests.support import wire
from tests.support.cluster import Broker
from tests.support.paths import ROOT

_TOPIC = "tail"
_PAIRS = 600
_KILOBYTES = 100
"""A response copies up to 64 KiB of records, and asks for no pages then."""
_IMITATION = """
import errno, os
from odradek.platform import page_cache

def preadv(fd, buffers, position, flags=0, real=os.preadv):
    if flags:
        raise OSError(errno.EOPNOTSUPP, "not supported")
    return real(fd, buffers, position)

os.preadv = preadv
page_cache._are_resident = lambda *arguments, real=page_cache._are_resident: real(*arguments) and False
"""


def _cpu_us(broker: Broker) -> float:
    assert broker.process is not None
    threads = Path(f"/proc/{broker.process.pid}/task").glob("*/schedstat")
    return sum(int(each.read_text().split()[0]) for each in threads) / 1000


def _round(broker: Broker) -> float:
    request, before = wire.produce_request(_TOPIC, wire.batch([os.urandom(1000)] * _KILOBYTES)), _cpu_us(broker)
    with wire.connected(broker) as connection:
        for _ in range(_PAIRS):
            offset = connection.call(request, 9).responses[0].partition_responses[0].base_offset
            assert connection.call(wire.fetch_request(_TOPIC, offset), 12).responses[0].partitions[0].records
    return (_cpu_us(broker) - before) / _PAIRS


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5, help="the number of rounds (5)")
    parser.add_argument("--tree", type=Path, action="append", default=[], help="another copy of the source")
    options, brokers = parser.parse_args(), []
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tail-reads-")))
        (directory / "sitecustomize.py").write_text(_IMITATION)
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        for number, tree in enumerate([ROOT, *map(Path.absolute, options.tree)]):
            cluster = comparable_cluster(["odradek"], directory / str(number), f"{zookeeper.connect}/{number}")
            stack.callback(cluster.kill)
            brokers += cluster.brokers
            brokers[-1].tree, brokers[-1].environment["PYTHONPATH"] = tree, f"{tree}{os.pathsep}{directory}"
            cluster.start()
            cluster.create_topic(_TOPIC)
        rounds = [[_round(each) for each in brokers] for _ in range(options.rounds)]
    for broker, costs in zip(brokers, zip(*rounds, strict=True), strict=True):
        print(f"{broker.tree}: {median(costs):.0f} µs for {_KILOBYTES} KB ({min(costs):.0f} to {max(costs):.0f})")


if __name__ == "__main__":
    main()
