"""Keeps the state of a group's partitions in step with its subscriptions and the cluster's topics, in the background.

A round initializes subscribed partitions that have no state, and then deletes the state of deleted topics and finishes
deletions that were interrupted. Rounds are repeated, with a backoff after a failure, until nothing is left to do.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from functools import partial
from typing import NamedTuple

from odradek.broker.coordinators.groups.assignment.metadata import TopicsView
from odradek.broker.coordinators.groups.share.changes import ShareUpdate
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.groups.share.ledger import Topics, only
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.groups.share.state_jobs import Finish, Outcome, StateJobs, first_error
from odradek.broker.coordinators.share.persister import UNINITIALIZED
from odradek.timer.backoff import Backoff
from odradek.timer.lasting import Lasting
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.groups.share.upkeep")

BACKOFF_MS = Backoff(250, 5_000)


class _Series(NamedTuple):
    """The rounds of a group until nothing is left to do."""

    delay_ms: int
    failures: Lasting[str]


class Upkeep:
    """Creates and deletes the state of share partitions in background rounds.

    Thread-safe. A group has at most one round running or scheduled.
    """

    def __init__(self, jobs: StateJobs, topics: TopicsView, scheduler: Scheduler, services: ShareServices) -> None:
        self._jobs = jobs
        self._topics = topics
        self._scheduler = scheduler
        self._services = services

    def request(self, group: ShareGroup) -> None:
        """Start a round if there is anything to do."""
        with group.lock:
            if not group.is_upkeep_due:
                self._schedule(group, _Series(0, Lasting(self._scheduler.clock.monotonic_ms, BACKOFF_MS.first)))

    def _schedule(self, group: ShareGroup, series: _Series) -> None:
        group.is_upkeep_due = not group.is_dead and bool(
            group.ledger.deleting or self._uninitialized(group) or self._unknown_topics(group)
        )
        if group.is_upkeep_due:
            self._scheduler.schedule_once("share-group-upkeep", partial(self._begin, group, series), series.delay_ms)

    def _uninitialized(self, group: ShareGroup) -> Topics:
        return group.ledger.uninitialized(group.subscribed(self._topics()))

    def _unknown_topics(self, group: ShareGroup) -> Mapping[bytes, str]:
        known = self._topics().topic_names
        return {topic_id: topic.name for topic_id, topic in group.ledger.topics.items() if topic_id not in known}

    def _begin(self, group: ShareGroup, series: _Series) -> None:
        with group.lock:
            self._jobs.submit(group, partial(self._initialize, group), partial(self._on_initialized, group, series))

    def _initialize(self, group: ShareGroup, finish: Finish) -> None:
        """Create the state of the group's uninitialized partitions.

        Partitions that were added to a topic in use start at 0, so that none of their records is skipped.
        """
        in_use = group.ledger.initialized
        self._jobs.initialize(
            ShareUpdate(group),
            self._uninitialized(group),
            lambda key: 0 if key.topic_id in in_use else UNINITIALIZED,
            finish,
        )

    def _on_initialized(self, group: ShareGroup, series: _Series, outcome: Outcome) -> None:
        _report(group, "initialize", outcome, series)
        unknown = self._unknown_topics(group)
        if unknown:
            self._services.find_deleted(unknown, partial(self._clean, group, series))
        else:
            self._clean(group, series, ())

    def _clean(self, group: ShareGroup, series: _Series, deleted: Collection[bytes]) -> None:
        def delete(finish: Finish) -> None:
            self._jobs.delete(group, only(group.ledger.topics, [*group.ledger.deleting, *deleted]), finish)

        def end(outcome: Outcome) -> None:
            _report(group, "delete", outcome, series)
            self._schedule(group, _Series(BACKOFF_MS.following(series.delay_ms), series.failures))

        with group.lock:
            self._jobs.submit(group, delete, end)


def _report(group: ShareGroup, action: str, outcome: Outcome, series: _Series) -> None:
    """Log a failed action, or end its run of failures if it succeeded.

    A first round fails while a coordinator moves, so an action is warned of only when it keeps failing.
    """
    error = first_error(outcome)
    if error is None:
        series.failures.end(action)
    elif not group.is_dead:
        level = logging.WARNING if series.failures.is_new(action) else logging.DEBUG
        logger.log(level, "group %s: could not %s share partitions, retrying: %s", group.group_id, action, error)
