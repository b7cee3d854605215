"""``odradek get-offsets``: first, last or timed offsets of partitions."""

from __future__ import annotations

import re
from collections.abc import Iterable

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.output import rows
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import list_offsets
from odradek.client.times import timestamp_ms
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import SystemClock

_NAMED = {"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5}
_TOPICS = "`odradek topics describe` shows topics and partitions"
_NUMBERS = re.compile(r"(\d*)-(\d*)|(\d+)")


@click.command("get-offsets")
@bootstrap_option
@click.option(
    "--topic",
    metavar="REGEX",
    help="Only topics whose whole name matches this regular expression. Default: all topics.",
)
@click.option(
    "--partitions",
    "-p",
    metavar="0,2-4",
    help="Only these partitions. A range excludes its end, so 2-4 is 2 and 3; -4 and 2- are open ranges.",
)
@click.option(
    "--topic-partitions",
    metavar="REGEX:0-5,...",
    help="Topic patterns with their partitions, instead of --topic and --partitions.",
)
@click.option(
    "--time",
    "moment",
    default="latest",
    show_default=True,
    metavar="latest|earliest|max-timestamp|TIME",
    help="The first record at or after TIME: milliseconds since 1970, an ISO 8601 time, or a duration ago such as 1h. "
    "Also -1 to -5, as in Kafka.",
)
@click.option("--exclude-internal-topics", is_flag=True, help="Exclude internal topics such as __consumer_offsets.")
def command(
    bootstrap_server: str,
    topic: str | None,
    partitions: str | None,
    topic_partitions: str | None,
    moment: str,
    exclude_internal_topics: bool,
) -> None:
    """Show the offset of each partition at a time, or - if it has no record that recent.

    The exit code is 1 if a topic, partition number or range matches nothing.
    """
    if topic_partitions is not None and (topic is not None or partitions is not None):
        raise CommandError("--topic-partitions cannot be combined with --topic or --partitions", exit_code=2)
    timestamp = _timestamp(moment)
    rules = _rules(topic, partitions, topic_partitions)
    with cluster(bootstrap_server) as client:
        every = _partitions(client, exclude_internal_topics)
        found = [tp for tp in every if any(rule.matches(tp) for rule in rules)]
        unmatched = [text for rule in rules for text in rule.unmatched(every)]
        if not found:
            raise CommandError(f"no partition matches {', '.join(unmatched)}; {_TOPICS}")
        offsets = list_offsets(client, found, timestamp)
    known = {tp: offset for tp, offset in offsets.items() if offset >= 0}
    rows(["TOPIC", "PARTITION", "OFFSET"], [[*tp, known.get(tp)] for tp in found])
    problems = [f"no partition matches {', '.join(unmatched)}; {_TOPICS}"] if unmatched else []
    leaderless = [str(tp) for tp in found if tp not in offsets]
    if leaderless:
        problems.append(f"no leader is available for {', '.join(leaderless)}; check `odradek cluster health`")
    if problems:
        raise CommandError("; ".join(problems))


def _timestamp(text: str) -> int:
    if text in _NAMED:
        return _NAMED[text]
    if re.fullmatch("-[1-5]", text):
        return int(text)
    try:
        return timestamp_ms(text, "--time", SystemClock().wall_ms())
    except CommandError as error:
        raise CommandError(f"{error}, or one of {', '.join(_NAMED)}", exit_code=2) from None


class _Rule:
    """Selects topics by a regular expression, and ranges of their partitions. An end that is None is open."""

    def __init__(self, topic: str, partitions: str | None) -> None:
        try:
            self._topic = re.compile(topic or ".*")
        except re.error as error:
            raise CommandError(f"{topic!r} is not a regular expression: {error}", exit_code=2) from None
        self._name = topic or ".*"
        parts = [] if partitions is None else [part.strip() for part in partitions.split(",")]
        self._ranges = {part: _range(part) for part in parts}

    def matches(self, tp: TopicPartition) -> bool:
        if not self._topic.fullmatch(tp.topic):
            return False
        return not self._ranges or any(_is_in(tp, each) for each in self._ranges.values())

    def unmatched(self, every: Iterable[TopicPartition]) -> list[str]:
        """What of the rule means none of these partitions: the topic, or single numbers and ranges."""
        own = [tp for tp in every if self._topic.fullmatch(tp.topic)]
        if not own:
            return [self._name]
        return [
            f"{self._name}:{text}" for text, each in self._ranges.items() if not any(_is_in(tp, each) for tp in own)
        ]


def _is_in(tp: TopicPartition, numbers: tuple[int, int | None]) -> bool:
    first, end = numbers
    return first <= tp.partition and (end is None or tp.partition < end)


def _range(text: str) -> tuple[int, int | None]:
    found = _NUMBERS.fullmatch(text)
    if found is None or text == "-":
        raise CommandError(
            f"invalid partitions {text!r}; use a number or a range, such as 3, 0-5, 2- or -4", exit_code=2
        )
    first, end, one = found.groups()
    if one is not None:
        return int(one), int(one) + 1
    return int(first or 0), int(end) if end else None


def _rules(topic: str | None, partitions: str | None, topic_partitions: str | None) -> list[_Rule]:
    if topic_partitions is None:
        return [_Rule(topic or "", partitions)]
    rules = []
    for text in topic_partitions.split(","):
        name, _, numbers = text.partition(":")
        rules.append(_Rule(name, numbers or None))
    return rules


def _partitions(client: ClusterClient, exclude_internal: bool) -> list[TopicPartition]:
    topics = client.metadata().topics
    return [
        TopicPartition(name, number)
        for name in sorted(topics)
        if not (exclude_internal and topics[name].internal)
        for number in sorted(topics[name].partitions)
    ]
