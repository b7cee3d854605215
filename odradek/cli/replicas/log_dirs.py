"""``odradek log-dirs``: the log directories of the brokers, and the replicas in them."""

from __future__ import annotations

from collections.abc import Collection

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import no_brokers, no_topics
from odradek.cli.terminal.output import listing
from odradek.cli.terminal.table import print_table
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResult,
)
from odradek.network.protocol.replica_tags import MARK, HeldBack, carried
from odradek.network.socket_wrappers import ConnectionFailed

TIMEOUT_MS = 10_000


@click.command("log-dirs")
@bootstrap_option
@click.option("--broker-list", metavar="0,1,2", help="Show only the brokers with these ids.")
@click.option("--topic-list", metavar="TOPIC,...", help="Only replicas of these topics.")
@click.option("--replicas", is_flag=True, help="Show one row for each replica.")
def command(bootstrap_server: str, broker_list: str | None, topic_list: str | None, replicas: bool) -> None:
    """Show the size and free space of each log directory, and an error if it has failed or hangs.

    OFFSET-LAG is how far a replica is behind. For a replica that is moving to another directory, it is relative to the
    original.
    """
    with cluster(bootstrap_server) as client:
        wanted = chosen_brokers(client, broker_list)
        topics = None
        problems = []
        if topic_list is not None:
            found = client.metadata([name.strip() for name in topic_list.split(",")]).topics
            topics = {name: list(topic.partitions) for name, topic in found.items() if not topic.error}
            if len(topics) < len(found):
                problems.append(no_topics(found.keys() - topics.keys()))
            if not topics:
                raise CommandError(problems[0])
        facts: list[dict[str, object]] = []
        for broker in wanted:
            try:
                facts += [_facts(broker, result) for result in directories_of(client, broker, topics)]
            except ConnectionFailed as error:
                problems.append(f"broker {broker} does not respond: {error}")
    listing(facts, lambda: _print_replicas(facts) if replicas else _print_directories(facts))
    for state, names in _out_of_use(facts).items():
        problems.append(f"log directories {state}: {', '.join(names)}")
    if problems:
        raise CommandError("; ".join(problems))


def directories_of(
    client: ClusterClient, broker: int, topics: dict[str, list[int]] | None = None
) -> list[DescribeLogDirsResult]:
    """The log directories of one broker, with all replicas or those of these topics. Raises CommandError, and
    ConnectionFailed for a broker that does not answer."""
    asked = None
    if topics is not None:
        asked = [DescribableLogDirTopic(topic=name, partitions=each) for name, each in topics.items()]
    response = client.call_broker(broker, DescribeLogDirsRequest(topics=asked, include_file_systems=True), TIMEOUT_MS)
    check_code(response.error_code, None, f"log directories of broker {broker}")
    return sorted(response.results, key=lambda result: result.log_dir)


def held_back_on(client: ClusterClient, broker: int, timeout_ms: int = TIMEOUT_MS) -> HeldBack:
    """Ask a broker what it knows about replicas outside the ISR, such as the compactions that they hold back.

    The result is empty for Apache Kafka. Raises like `directories_of`.
    """
    response = client.call_broker(broker, DescribeLogDirsRequest(topics=[], unknown_tags=MARK), timeout_ms)
    check_code(response.error_code, None, f"log directories of broker {broker}")
    return carried(response, HeldBack) or HeldBack()


def chosen_brokers(client: ClusterClient, text: str | None) -> list[int]:
    known = sorted(client.brokers())
    if text is None:
        return known
    if not all(part.strip().isdecimal() for part in text.split(",")):
        raise CommandError(f"--broker-list {text!r} is not a list of broker ids, such as 0,1,2", exit_code=2)
    wanted = sorted({int(part) for part in text.split(",")})
    missing = no_brokers(wanted, known)
    if missing:
        raise CommandError(missing)
    return wanted


def _facts(broker: int, result: DescribeLogDirsResult) -> dict[str, object]:
    partitions = [
        {
            "partition": f"{topic.name}-{each.partition_index}",
            "size": each.partition_size,
            "offset_lag": each.offset_lag,
            "is_future": each.is_future_key,
        }
        for topic in sorted(result.topics, key=lambda topic: topic.name)
        for each in sorted(topic.partitions, key=lambda each: each.partition_index)
    ]
    return {
        "broker": broker,
        "log_dir": result.log_dir,
        "error": describe(result.error_code, None) if result.error_code else None,
        "total_bytes": None if result.total_bytes < 0 else result.total_bytes,
        "usable_bytes": None if result.usable_bytes < 0 else result.usable_bytes,
        "partitions": partitions,
    }


def _out_of_use(facts: Collection[dict[str, object]]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {"have failed": [], "do not respond": []}
    for fact in facts:
        if fact["error"]:
            state = "do not respond" if fact["error"] == describe(ErrorCode.REQUEST_TIMED_OUT, None) else "have failed"
            found[state].append(f"{fact['log_dir']} of broker {fact['broker']}")
    return {state: names for state, names in found.items() if names}


def _print_directories(facts: list[dict[str, object]]) -> None:
    rows: list[list[object]] = []
    for fact in facts:
        partitions = fact["partitions"]
        assert isinstance(partitions, list)
        size = sum(each["size"] for each in partitions)
        usable, total = fact["usable_bytes"], fact["total_bytes"]
        rows.append(
            [
                fact["broker"],
                fact["log_dir"],
                len(partitions),
                decimal(size),
                decimal(usable) if isinstance(usable, int) else "-",
                decimal(total) if isinstance(total, int) else "-",
                fact["error"] or "-",
            ]
        )
    print_table(["BROKER", "LOG-DIR", "REPLICAS", "BYTES", "USABLE", "DISK", "ERROR"], rows)


def _print_replicas(facts: list[dict[str, object]]) -> None:
    rows: list[list[object]] = []
    for fact in facts:
        partitions = fact["partitions"]
        assert isinstance(partitions, list)
        for each in partitions:
            future = "yes" if each["is_future"] else "-"
            rows.append([fact["broker"], fact["log_dir"], each["partition"], each["size"], each["offset_lag"], future])
    print_table(["BROKER", "LOG-DIR", "PARTITION", "SIZE", "OFFSET-LAG", "FUTURE"], rows)
