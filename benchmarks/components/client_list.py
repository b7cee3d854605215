"""How long `odradek clients list` takes with many connections, and what a broker's other requests notice of it.

    python -m benchmarks.components.client_list [--connections 5000] [--rounds 5] [--quick]

One broker has the connections, each with a client id of its own, so that none are summed. The same list is timed
before they are opened, while they are open, and after they have closed. The command's seconds include its start.
"""

from __future__ import annotations

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

from benchmarks.components.cluster_file import timed
from benchmarks.method.rounds import Spread
from odradek import Cluster
from odradek.client.admin.clients import list_clients
from odradek.log.files.handles import raise_descriptor_limit
from odradek.network.client.cluster_client import ClusterClient, parse_bootstrap
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.timer.clock import SystemClock

_CLOCK = SystemClock()
_HELLO = ApiVersionsRequest(client_software_name="benchmark", client_software_version="1")
_TIMEOUT_MS = 30_000


def one_list(client: ClusterClient, bystander: Connection) -> tuple[int, float, float]:
    """The rows of a list, its milliseconds, and those of the slowest request that another client sent meanwhile."""
    slowest, start = 0.0, time.perf_counter()
    with ThreadPoolExecutor(1) as pool:
        listing = pool.submit(partial(list_clients, client, _TIMEOUT_MS))
        while not listing.done():
            sent = time.perf_counter()
            bystander.call(_HELLO, 3)
            slowest = max(slowest, time.perf_counter() - sent)
            time.sleep(0.002)
    rows, missing = listing.result()
    if missing:
        raise RuntimeError(f"the list is incomplete: {missing}")
    return len(rows), 1000 * (time.perf_counter() - start), 1000 * slowest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--connections", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--quick", action="store_true", help="50 connections, and one round")
    options = parser.parse_args()
    count, rounds = (50, 1) if options.quick else (options.connections, options.rounds)
    raise_descriptor_limit()
    with Cluster() as cluster, ClusterClient(cluster.bootstrap_servers, "lister", _CLOCK) as client:
        (broker,) = parse_bootstrap(cluster.bootstrap_servers)
        command = [sys.executable, "-m", "odradek", "clients", "list", "-b", cluster.bootstrap_servers]

        def report(case: str) -> None:
            with Connection(broker.host, broker.port, "bystander", _CLOCK) as bystander:
                rows, lists, slowest = zip(*(one_list(client, bystander) for _ in range(rounds)), strict=True)
            print(f"{case}: {rows[-1]} rows")
            print(f"  the list, ms: {Spread.of(lists)}")
            print(f"  the slowest other request, ms: {Spread.of(slowest)}")
            print(f"  the command, s: {Spread.of([timed(command)[0] for _ in range(rounds)])}")

        report("no connections")
        with ExitStack() as stack:
            for number in range(count):
                stack.enter_context(Connection(broker.host, broker.port, f"client-{number}", _CLOCK)).call(_HELLO, 3)
            report(f"{count} open connections")
        report(f"{count} closed connections")


if __name__ == "__main__":
    main()
