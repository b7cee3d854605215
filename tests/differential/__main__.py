"""Run seeded sequences of requests on Odradek and on Apache Kafka 4.4.0, and print the differences."""

import collections
import contextlib
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import click

from odradek.dev.ports import free_ports
from tests.differential import brokers, recordings
from tests.differential.comparing import WORKERS, Reference, compare, report, shrink
from tests.differential.running import run
from tests.differential.sequences import generate
from tests.reference.kafka import cache_folder
from tests.support.cluster import CLOCK
from tests.support.zookeeper_servers import zookeeper_server


@click.command(help=__doc__)
@click.option("--first", type=click.IntRange(min=0), default=0, show_default=True, help="The first seed.")
@click.option("--count", type=click.IntRange(min=1), default=60, show_default=True, help="The number of seeds.")
@click.option("--shrink/--no-shrink", "shrinks", default=True, help="Shorten each sequence that shows a difference.")
@click.option("--record", is_flag=True, help="Only rewrite the recordings of Kafka's responses that CI uses.")
def main(first, count, shrinks, record):
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-differential-")))
        kafka = Reference(
            lambda: stack.enter_context(brokers.running_kafka(directory / "kafka")), cache_folder() / "differential"
        )
        if record:
            _in_parallel(lambda seed: _record(seed, kafka), recordings.SEEDS)
            return
        zookeeper = zookeeper_server("embedded", directory / "zookeeper", *free_ports(1))
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        ours = stack.enter_context(brokers.running_odradek(directory / "odradek", zookeeper.connect))
        results = _in_parallel(lambda seed: _check(seed, ours, kafka, shrinks), range(first, first + count))
    outcomes = [outcome for outcome, _ in results]
    for name, times in collections.Counter(name for each in outcomes for name in each.deliberate).most_common():
        click.echo(f"deliberate, in {times} sequences: {name}")
    steps, requests = sum(each.steps for each in outcomes), sum(requests for _, requests in results)
    click.echo(f"seeds {first} to {first + count - 1}: {requests} requests per broker, {steps} steps compared")
    if failed := sum(each.difference is not None for each in outcomes):
        raise click.ClickException(f"{failed} sequences differ")


def _in_parallel(work, seeds):
    with ThreadPoolExecutor(WORKERS) as pool:
        return list(pool.map(work, seeds))


def _record(seed, kafka):
    sequence = generate(seed)
    recordings.save(seed, sequence, kafka.transcript(sequence))


def _check(seed, ours, kafka, shrinks):
    def differs(sequence):
        return compare(sequence, run(ours, sequence)[0], kafka.transcript(sequence)).difference

    sequence = generate(seed)
    transcript, requests = run(ours, sequence)
    outcome = compare(sequence, transcript, kafka.transcript(sequence))
    if outcome.difference is not None:
        found = shrink(sequence, outcome.difference, differs) if shrinks else (sequence, outcome.difference)
        click.echo(f"seed {seed} ({sequence.theme}):\n{report(*found)}")
    return outcome, requests


if __name__ == "__main__":
    main()
