"""``odradek log scrub``: running brokers check their replicas now."""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import no_topics
from odradek.cli.replicas.log_dirs import TIMEOUT_MS, chosen_brokers
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import note, rows, warn
from odradek.client.admin.damage import damaged, unchecked
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.dev.polling import wait_until
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
)
from odradek.timer.plurals import counted

_LOOK_MS = 250


@click.command("scrub")
@bootstrap_option
@click.option("--broker-list", metavar="0,1,2", help="Only the brokers with these ids.")
@click.option("--topic", "topics", multiple=True, help="Only replicas of this topic; may be repeated.")
@click.option("--wait-ms", default=0, type=Milliseconds(0), help="Wait up to this long for the result.")
def command(bootstrap_server: str, broker_list: str | None, topics: tuple[str, ...], wait_ms: int) -> None:
    """Have running brokers check their replicas for damage now, at odradek.log.scrub.bytes.per.second.

    With --wait-ms, it lists the damage that has not been repaired yet, and exits with 1 if there is any, or if a
    replica has not been checked completely. Requires Describe and Alter on the cluster.
    """
    with cluster(bootstrap_server) as client:
        metadata = client.metadata(list(topics) or None)
        if missing := [name for name in topics if name not in metadata.topics or metadata.topics[name].error]:
            raise CommandError(no_topics(missing))
        named = [
            DescribableLogDirTopic(topic=name, partitions=list(metadata.topics[name].partitions)) for name in topics
        ]
        start = DescribeLogDirsRequest(topics=named or None, include_damage=True, start_scrub=True)
        answers = {broker: _ask(client, broker, start) for broker in chosen_brokers(client, broker_list)}
        skipped = [
            f"broker {broker} is Apache Kafka or an earlier release, which has no scrub"
            for broker, answer in answers.items()
            if answer.scrub_age_ms < 0
        ]
        answers = {broker: answer for broker, answer in answers.items() if answer.scrub_age_ms >= 0}
        if not answers:
            raise CommandError("; ".join(["no broker has started a scrub", *skipped]))
        if broker_list is None:
            hosts = {n for topic in metadata.topics.values() for p in topic.partitions.values() for n in p.replicas}
            skipped += [f"broker {broker} is not running" for broker in sorted(hosts - metadata.brokers.keys())]
        if not wait_ms:
            for reason in skipped:
                warn(f"{reason}, so its replicas are not checked")
            note(f"Started a scrub on {counted(len(answers), 'broker')}; `odradek cluster health` shows what it finds.")
            return

        first = dict(answers)

        def has_finished() -> bool:
            for broker in [broker for broker, answer in answers.items() if answer.scrub_pending]:
                answers[broker] = _ask(client, broker, DescribeLogDirsRequest(topics=[], include_damage=True))
            return not any(answer.scrub_pending for answer in answers.values())

        wait_until(has_finished, client.clock, wait_ms, _LOOK_MS)
    found = [each for each in damaged(metadata, answers) if not topics or each.partition.topic in topics]
    if found:
        table = [[*each.partition, each.broker, each.first_offset, each.last_offset, each.reason] for each in found]
        rows(["TOPIC", "PARTITION", "BROKER", "FIRST-OFFSET", "LAST-OFFSET", "REASON"], table)
    directories = [(broker, each) for broker, answer in answers.items() for each in answer.results]
    if down := [f"{each.log_dir} of broker {broker}" for broker, each in directories if each.error_code]:
        raise CommandError(f"the result is not certain for log directories that have failed or hang: {', '.join(down)}")
    if pending := sum(answer.scrub_pending for answer in answers.values()):
        raise CommandError(f"the scrub goes on, with {counted(pending, 'segment')} left")
    skipped += [f"broker {n} has restarted" for n in first if first[n].scrub_started_ms != answers[n].scrub_started_ms]
    if skipped := skipped + unchecked(answers, topics):
        raise CommandError(f"the scrub is incomplete: {'; '.join(skipped)}")
    if found:
        raise CommandError(f"{counted(len(found), 'damaged range')} not repaired yet")
    note("The scrub has finished, and no damage is left.")


def _ask(client: ClusterClient, broker: int, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse:
    response: DescribeLogDirsResponse = client.call_broker(broker, request, TIMEOUT_MS)
    check_code(response.error_code, None, f"scrub on broker {broker}")
    return response
