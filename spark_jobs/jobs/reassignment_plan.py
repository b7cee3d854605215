"""A balanced, rack-aware plan for a running cluster, in the JSON that ``odradek reassign execute`` takes."""

from __future__ import annotations

import functools
import json
from collections.abc import Mapping

import click

from odradek.client.admin.log_dirs import Sizes, describe_log_dirs, largest_replicas, replica_sizes
from odradek.client.placement.balance import Broker, Placement, Plan, PlanError
from odradek.client.placement.fitted_plan import fitted_plan
from odradek.client.placement.machines import brokers_for_plan
from odradek.client.placement.replicas import visible_placements
from odradek.client.placement.space import read_space
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.inputs.limits import load_json
from odradek.network.inputs.repeated_options import CheckedCommand
from odradek.network.inputs.text_files import read_text
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import counted
from odradek.spark_jobs.driver.session import Launch, cluster_options, say, spark_options
from odradek.spark_jobs.jobs.reports.output_file import OutputFile
from odradek.spark_jobs.jobs.reports.page import bars, heading, page, paragraph, table
from odradek.spark_jobs.options.connection import open_cluster


def partition_sizes(client: ClusterClient) -> Sizes:
    """The bytes of each partition's largest replica. Raises ApiError if a log directory has failed."""
    responses = {broker: describe_log_dirs(client, broker) for broker in client.brokers()}
    for broker, response in responses.items():
        for each in response.results:
            if code := ErrorCode.of(each.error_code):
                raise ApiError(code, f"cannot describe log directory {each.log_dir} of broker {broker}")
    return largest_replicas(map(replica_sizes, responses.values()))


def read_cluster(
    client: ClusterClient, traffic: Mapping[str, float], topics: set[str] | None
) -> tuple[list[Broker], list[Placement]]:
    """Brokers and placements of a running cluster; ``traffic`` is bytes/s by ``topic-partition``."""
    metadata, _, targets = visible_placements(client, None, say)
    by_partition = partition_sizes(client)
    brokers = brokers_for_plan(client, metadata)
    placements = [
        Placement(
            name,
            number,
            list(targets[TopicPartition(name, number)]),
            by_partition.get(TopicPartition(name, number), 0),
            traffic.get(f"{name}-{number}", 0.0),
        )
        for name, topic in sorted(metadata.topics.items())
        if topics is None or name in topics
        for number in topic.partitions
    ]
    return brokers, placements


def _summary(plan: Plan) -> str:
    changes = counted(len(plan.changed), "partition changes", "partitions change")
    return f"{changes}, {plan.bytes_moved:,} {'byte' if plan.bytes_moved == 1 else 'bytes'} to move"


def report(plan: Plan) -> str:
    """Before and after as an HTML page."""
    brokers = sorted(plan.before.keys() | plan.after.keys())
    labels = [f"broker {broker}" for broker in brokers]

    def values(of: Mapping[int, float]) -> list[float]:
        return [of.get(broker, 0) for broker in brokers]

    mean = sum(plan.before.values()) / max(1, len(plan.after)) or 1
    moves: list[dict[str, object]] = [
        {"partition": f"{p.topic}-{p.partition}", "bytes": p.size, "replicas": ", ".join(map(str, p.replicas))}
        for p in plan.changed
    ]
    names = ("before", "after")
    load = bars(
        labels,
        [100 * value / mean for value in values(plan.before)],
        [100 * value / mean for value in values(plan.after)],
        names=names,
        unit=" %",
    )
    return page(
        "Reassignment plan",
        [
            paragraph(f"{_summary(plan)}."),
            heading("Load of each broker, in percent of the mean"),
            load,
            heading("Preferred leaders"),
            bars(labels, values(plan.leaders_before), values(plan.leaders_after), names=names),
            heading("Partitions that change"),
            table(moves),
        ],
    )


@click.command("reassignment-plan", cls=CheckedCommand)
@cluster_options
@click.option(
    "--brokers",
    help="Comma-separated ids of the brokers that may hold replicas; others are drained. Default: all brokers.",
)
@click.option("--topics", help="Comma-separated topics to reassign. Default: all topics.")
@click.option(
    "--traffic",
    type=click.Path(exists=True, dir_okay=False),
    help='JSON file with the throughput of each partition: {"topic-partition": bytes per second}.',
)
@click.option(
    "--tolerance", default=0.05, show_default=True, help="Fraction by which a broker's load may exceed the mean."
)
@click.option(
    "--output", type=click.Path(dir_okay=False), help="Write the plan to this path or URI. Default: standard output."
)
@click.option(
    "--html",
    "html_path",
    type=click.Path(dir_okay=False),
    help="Write an HTML before/after report to this path or URI.",
)
@click.option("--ignore-space", is_flag=True, help="Also plan the moves that do not fit the disks.")
@spark_options
def main(
    kafka: dict[str, str],
    brokers: str | None,
    topics: str | None,
    traffic: str | None,
    tolerance: float,
    output: str | None,
    html_path: str | None,
    launch: Launch,
    ignore_space: bool = False,
) -> None:
    """Plan a partition reassignment that balances the brokers. The plan is JSON, with or without --json.

    Spark is started only to write --output or --html to a URI such as s3a://; otherwise --master and --conf have no
    effect.
    """
    session = functools.partial(launch.open, "reassignment-plan", short=True)
    plan_file = None if output is None else OutputFile("--output", output, session)
    html = None if html_path is None else OutputFile("--html", html_path, session)
    loads = _read_traffic(traffic) if traffic else {}
    chosen = None if topics is None else {name.strip() for name in topics.split(",")}
    with open_cluster(kafka) as client:
        known, placements = read_cluster(client, loads, chosen)
        space = None if ignore_space else read_space(client)
    if brokers is not None:
        try:
            wanted = {int(each) for each in brokers.split(",")}
        except ValueError:
            raise click.UsageError(f"--brokers {brokers!r} is not a list of broker ids, such as 0,1,2") from None
        missing = wanted - {broker.id for broker in known}
        if missing:
            raise click.UsageError(f"--brokers includes brokers that are not running: {sorted(missing)}")
        known = [broker for broker in known if broker.id in wanted]
    try:
        plan, doubts, short = fitted = fitted_plan(known, placements, space, tolerance)
    except PlanError as error:
        raise click.ClickException(str(error)) from None
    for line in (*doubts, _summary(plan)):
        say(line)
    text = json.dumps(plan.to_json(), indent=2)
    if plan_file is None:
        click.echo(text)
    else:
        plan_file.write(text + "\n")
    if html is not None:
        html.write(report(plan))
    if short:
        raise click.ClickException(fitted.refusal)


if __name__ == "__main__":
    main()


def _read_traffic(path: str) -> dict[str, float]:
    try:
        loads = load_json(read_text(path))
    except (OSError, ValueError) as error:
        raise click.UsageError(f"--traffic {path}: {error}") from None
    if not isinstance(loads, dict) or not all(isinstance(each, int | float) for each in loads.values()):
        raise click.UsageError(f"--traffic {path}: expected a JSON object that maps each topic-partition to a number")
    return loads
