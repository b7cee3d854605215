"""``odradek log-dirs``: the log directories of the brokers, and the replicas in them."""

from __future__ import annotations

from collections.abc import Collection

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import no_brokers, no_topics
from odradek.cli.terminal.output import listing
from odradek.cli.terminal.table import print_table
from odradek.client.admin.log_dirs import directories_of, replicas_in
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResult
from odradek.network.socket_wrappers import ConnectionFailed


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
        partitions = None
        problems = []
        if topic_list is not None:
            found = client.metadata([name.strip() for name in topic_list.split(",")]).topics
            topics = {name: topic for name, topic in found.items() if not topic.error}
            partitions = [TopicPartition(name, n) for name, topic in topics.items() for n in topic.partitions]
            if len(topics) < len(found):
                problems.append(no_topics(found.keys() - topics.keys()))
            if not topics:
                raise CommandError(problems[0])
        facts: list[dict[str, object]] = []
        for broker in wanted:
            try:
                facts += [_facts(broker, result) for result in directories_of(client, broker, partitions)]
            except ConnectionFailed as error:
                problems.append(f"broker {broker} does not respond: {error}")
    listing(facts, lambda: _print_replicas(facts) if replicas else _print_directories(facts))
    for state, names in _out_of_use(facts).items():
        problems.append(f"log directories {state}: {', '.join(names)}")
    if problems:
        raise CommandError("; ".join(problems))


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
        {"partition": str(it.partition), "size": it.size, "offset_lag": it.offset_lag, "is_future": it.is_future}
        for it in sorted(replicas_in([result]), key=lambda it: it.partition)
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
