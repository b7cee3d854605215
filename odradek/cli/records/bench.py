"""``odradek bench``: how much a cluster takes and gives, as Kafka's perf tools measure it, from one Python process.

The figures are of this client too, which is one thread; with several processes beside each other a cluster shows more.
"""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.records.bench_loads import ConsumeLoad, ProduceLoad
from odradek.cli.records.sender import CODECS
from odradek.cli.terminal.config_texts import add_config
from odradek.cli.terminal.option_types import Bytes, Milliseconds, Seconds
from odradek.cli.terminal.output import document, line
from odradek.client.errors import CommandError
from odradek.network.client.connection_pool import CONNECTIONS_PER_BROKER
from odradek.reporting.plurals import counted
from odradek.timer.clock import SystemClock

_PRODUCER = {
    "acks": "all",
    "batch.size": "16384",
    "compression.type": "none",
    "linger.ms": "0",
    "max.in.flight.requests.per.connection": "5",
}
_MOST_IN_FLIGHT = 100
_LONGEST_LINGER_MS = 60_000
_ACKS = {"all": -1, "-1": -1, "1": 1, "0": 0}

topic_option = click.option("--topic", required=True, help="The topic to use. It must exist.")
seconds_option = click.option(
    "--max-seconds",
    default=600,
    show_default=True,
    type=Seconds(1),
    help="Stop after this long, even if records remain.",
)
interval_option = click.option(
    "--reporting-interval", default=5_000, show_default=True, type=Milliseconds(1), help="Time between progress lines."
)


@click.group("bench")
def command() -> None:
    """Measure the cluster's produce and consume throughput and latency."""


@command.command("produce")
@topic_option
@bootstrap_option
@click.option(
    "--num-records",
    default=100_000,
    show_default=True,
    type=click.IntRange(1, 10**9),
    help="Number of records to send.",
)
@click.option(
    "--record-size",
    default=1_000,
    show_default=True,
    type=Bytes(1, 1_000_000),
    help="Size of each value in bytes.",
)
@click.option(
    "--throughput",
    default=-1,
    show_default=True,
    metavar="RECORDS/S",
    help="Target rate in records per second; -1 for no limit.",
)
@click.option(
    "--producer-props",
    multiple=True,
    metavar="K=V",
    help="Set a producer config. Repeatable. Keys and defaults: "
    f"{', '.join(f'{key} ({value})' for key, value in _PRODUCER.items())}.",
)
@click.option(
    "--acks", type=click.Choice(list(_ACKS)), help="Acknowledgements required. Same as acks in --producer-props."
)
@click.option(
    "--compression", type=click.Choice(CODECS), help="Compression codec. Same as compression.type in --producer-props."
)
@click.option(
    "--linger",
    type=Milliseconds(0, _LONGEST_LINGER_MS),
    help="How long to collect records into a batch when --throughput is set. Same as linger.ms.",
)
@click.option(
    "--in-flight",
    type=click.IntRange(1, _MOST_IN_FLIGHT),
    help="Maximum number of requests awaiting a response, across all brokers (max.in.flight.requests.per.connection).",
)
@interval_option
@seconds_option
def produce(
    topic: str,
    bootstrap_server: str,
    num_records: int,
    record_size: int,
    throughput: int,
    producer_props: tuple[str, ...],
    acks: str | None,
    compression: str | None,
    linger: int | None,
    in_flight: int | None,
    reporting_interval: int,
    max_seconds: int,
) -> None:
    """Produce records of random letters to all partitions in turn.

    A record's latency runs from its scheduled send time to its acknowledgement, so it grows if the target rate is
    missed.
    """
    if throughput == 0 or throughput < -1:
        raise CommandError(
            "--throughput must be a positive number of records per second, or -1 for no limit", exit_code=2
        )
    settings = _producer_settings(producer_props)
    given = dict(zip(settings, (acks, None, compression, linger, in_flight), strict=True))
    settings |= {key: str(value) for key, value in given.items() if value is not None}
    with cluster(bootstrap_server) as client:
        load = ProduceLoad(
            client,
            SystemClock(),
            topic,
            record_size=record_size,
            batch_bytes=int(settings["batch.size"]),
            codec=settings["compression.type"],
            acks=_ACKS[settings["acks"]],
            in_flight=int(settings["max.in.flight.requests.per.connection"]),
            linger_ms=int(settings["linger.ms"]),
        )
        load.run(num_records, throughput, reporting_interval, max_seconds * 1000, line)
    document(load.facts(), lambda: click.echo(load.text()))


def _producer_settings(props: tuple[str, ...]) -> dict[str, str]:
    settings = dict(_PRODUCER)
    for text in props:
        settings.update(add_config(text))
    unknown = settings.keys() - _PRODUCER.keys()
    if unknown:
        raise CommandError(
            f"--producer-props {min(unknown)} is not supported; supported keys: {', '.join(_PRODUCER)}", exit_code=2
        )
    if settings["acks"] not in _ACKS:
        raise CommandError(f"acks={settings['acks']} is not one of {', '.join(_ACKS)}", exit_code=2)
    codec = settings["compression.type"]
    if codec not in CODECS:
        raise CommandError(f"compression.type={codec} is not one of {', '.join(CODECS)}", exit_code=2)
    if not settings["batch.size"].isdecimal():
        raise CommandError(f"batch.size={settings['batch.size']} is not a valid number of bytes", exit_code=2)
    if not settings["linger.ms"].isdecimal() or int(settings["linger.ms"]) > _LONGEST_LINGER_MS:
        raise CommandError(
            f"linger.ms={settings['linger.ms']} is not a number of milliseconds up to {_LONGEST_LINGER_MS}", exit_code=2
        )
    in_flight = settings["max.in.flight.requests.per.connection"]
    if not in_flight.isdecimal() or not 1 <= int(in_flight) <= _MOST_IN_FLIGHT:
        raise CommandError(
            f"max.in.flight.requests.per.connection={in_flight} is not a number from 1 to {_MOST_IN_FLIGHT}",
            exit_code=2,
        )
    return settings


@command.command("consume")
@topic_option
@bootstrap_option
@click.option(
    "--messages", default=100_000, show_default=True, type=click.IntRange(1, 10**9), help="Number of records to fetch."
)
@click.option(
    "--timeout",
    default=10_000,
    show_default=True,
    type=Milliseconds(1),
    help="Stop when no record has arrived for this long.",
)
@click.option(
    "--fetch-size",
    default=1_048_576,
    show_default=True,
    type=Bytes(1),
    help="Maximum bytes for each partition in a fetch.",
)
@click.option("--from-latest", is_flag=True, help="Start at the end of each partition instead of the beginning.")
@click.option(
    "--in-flight",
    default=2,
    show_default=True,
    type=click.IntRange(1, CONNECTIONS_PER_BROKER),
    help="Number of concurrent fetch requests to each broker. Its partitions are divided among them.",
)
@interval_option
@seconds_option
def consume(
    topic: str,
    bootstrap_server: str,
    messages: int,
    timeout: int,
    fetch_size: int,
    from_latest: bool,
    in_flight: int,
    reporting_interval: int,
    max_seconds: int,
) -> None:
    """Fetch from all partitions, without a consumer group. Records are counted but not decoded.

    The exit code is 1 if fewer than --messages records arrive. The latencies are those of the fetch requests.
    """
    with cluster(bootstrap_server) as client:
        load = ConsumeLoad(
            client, SystemClock(), topic, fetch_bytes=fetch_size, from_latest=from_latest, in_flight=in_flight
        )
        load.run(messages, timeout, reporting_interval, max_seconds * 1000, line)
    document(load.facts(), lambda: click.echo(load.text()))
    if load.records < messages:
        raise CommandError(f"received only {load.records} of {counted(messages, 'record')}")
