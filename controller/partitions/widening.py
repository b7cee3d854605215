"""Adds replicas to a topic that was created without a replication factor while the cluster was still starting.

A young topic (`controller/topics/young.py`) gets a replica on each further machine, up to the default number, by one
reassignment of all its partitions. Each partition must be led and in sync, and the topic small. Every broker is first
asked which logs of the topic it has. Apache Kafka and earlier releases do not tell, so nothing happens beside them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Final

from odradek.controller.context import ControllerContext
from odradek.controller.elections.quorum import DEFAULT_REPLICAS
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.survey import Survey
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.topics.placement import further_replicas
from odradek.controller.topics.young import end_youth, width_of
from odradek.controller.zk.znodes.full_brokers import read_full_brokers
from odradek.log.topic_partition import TopicPartition
from odradek.timer.backoff import Backoff

logger = logging.getLogger("controller.partitions.widening")

YOUTH_MS: Final = 3_600_000
MAX_BYTES: Final = 100_000_000
"""A larger topic is not widened, since the copying is not throttled."""
_RETRY_MS: Final = Backoff(250, 30_000)
_SURVEY_MS: Final = 2_000

_Sizes = Mapping[TopicPartition, Mapping[int, int]]
"""The bytes of each partition's logs, by the broker that has one."""


class Widening:
    """Adds replicas to young topics as further brokers start. It runs on the event thread."""

    def __init__(self, core: ControllerCore, reassignment: Reassignment) -> None:
        self._core = core
        self._reassignment = reassignment
        self._wait_ms = self._due_ms = 0

    def look_soon(self) -> None:
        """Has the young topics looked at, because a broker, a topic or this controller is new."""
        self._wait_ms = 0
        self._come_back()

    def _come_back(self) -> None:
        timing = self._core.context.ballots.timing
        self._wait_ms, now = _RETRY_MS.following(self._wait_ms), timing.now_ms()
        if self._core.context.young and not now < self._due_ms <= now + self._wait_ms:
            self._due_ms = now + self._wait_ms
            timing.call_in(self._wait_ms, partial(self._enqueue, self._look))

    def _enqueue(self, process: Callable[[], None]) -> None:
        enqueue_in_term(self._core, "Widening", ControllerState.ALTER_PARTITION_REASSIGNMENT, process)

    def _look(self) -> None:
        """Asks the brokers about the topics that could be wider, and comes back for as long as there are any."""
        core, context = self._core, self._core.context
        now = context.ballots.timing.wall_ms()
        widths = {topic: width_of(core, topic) for topic, born in context.young.items() if now - born < YOUTH_MS}
        end_youth(core, [each for each in context.young if widths.get(each, DEFAULT_REPLICAS) >= DEFAULT_REPLICAS])
        machines = len({context.ballots.machine_of.get(each, each) for each in context.live_ids})
        if narrow := sorted(each for each in context.young if widths[each] < machines):
            self._come_back()
        steady = [each for each in narrow if _is_steady(context, each)]
        if steady and context.ballots.reporting >= context.brokers.keys():
            survey, epochs = Survey(core), _epochs(context)
            then = partial(self._enqueue, partial(self._widen, steady, survey, epochs))
            survey.await_brokers(epochs, _SURVEY_MS, then, topics=steady)

    def _widen(self, topics: Collection[str], survey: Survey, epochs: Mapping[int, int]) -> None:
        core, context, responses = self._core, self._core.context, survey.responses.copy()
        if epochs != _epochs(context) or not all(each in responses and responses[each].lists_logs for each in epochs):
            return
        sizes: dict[TopicPartition, dict[int, int]] = {}
        for broker, response in responses.items():
            for log in response.logs:
                sizes.setdefault(TopicPartition(log.topic, log.partition), {})[broker] = log.size
        roomy = context.live_ids - read_full_brokers(core.zk)
        for topic in topics:
            if topic in context.young and _is_steady(context, topic):
                self._widen_topic(topic, sizes, roomy)

    def _widen_topic(self, topic: str, sizes: _Sizes, brokers: Collection[int]) -> None:
        context = self._core.context
        partitions = context.partitions_of(topic)
        led = [sizes.get(each, {}).get(context.leadership[each].leader, -1) for each in partitions]
        if -1 in led:
            return
        if sum(led) > MAX_BYTES:
            logger.warning("Topic %s keeps its number of replicas, since it is too large to be widened", topic)
            end_youth(self._core, [topic])
            return
        targets = further_replicas(
            {each: context.replicas(each) for each in partitions},
            {each: set(brokers).difference(sizes[each]) for each in partitions},
            {broker: info.rack for broker, info in context.brokers.items()},
            context.ballots.machine_of,
            {each: len(context.by_broker.get(each, ())) for each in brokers},
        )
        if targets:
            logger.info("Widening topic %s, which was created before all brokers had started", topic)
            self._reassignment.start(targets)


def _epochs(context: ControllerContext) -> dict[int, int]:
    return {broker: info.epoch for broker, info in context.brokers.items()}


def _is_steady(context: ControllerContext, topic: str) -> bool:
    """Whether every partition is led and in sync, and is neither being moved nor deleted."""

    def is_in_sync(partition: TopicPartition) -> bool:
        state, online = context.leadership.get(partition), context.online_replicas(partition)
        return state is not None and state.leader in online and set(state.isr) == set(context.replicas(partition))

    partitions = context.partitions_of(topic)
    is_busy = context.is_queued_for_deletion(topic) or not context.reassigning.isdisjoint(partitions)
    return not is_busy and all(map(is_in_sync, partitions))
