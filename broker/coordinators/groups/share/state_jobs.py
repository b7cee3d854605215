"""Creating and deleting the state of a group's share partitions.

A group runs one job at a time, so that a slow initialization cannot overtake a deletion. A job takes three steps: it
stores its intention in the group's ledger, calls the persister for each partition, and stores what succeeded.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from odradek.broker.coordinators.groups.share.changes import SetLedger, ShareUpdate
from odradek.broker.coordinators.groups.share.directory import ShareDirectory
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.groups.share.ledger import Ledger, Topics, without
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.share.persister import Done, ShareKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.scheduler import Scheduler

MAX_JOBS = 16
"""Of one group, running or waiting."""

Failures = Mapping[ShareKey, ApiError]
Outcome = Failures | ApiError
"""The partitions that failed, or the error of the job as a whole."""
Finish = Callable[[Outcome], None]
Job = Callable[[Finish], None]
"""Runs under the group's lock. It raises ApiError, or calls its argument once, under the group's lock."""


class StateJobs:
    """Runs the jobs that create and delete share partition state, one at a time for each group.

    All methods are called under the group's lock. The persister is called on the scheduler, with no lock held.
    """

    def __init__(self, directory: ShareDirectory, scheduler: Scheduler, services: ShareServices) -> None:
        self._directory = directory
        self._scheduler = scheduler
        self._services = services

    def submit(self, group: ShareGroup, job: Job, on_done: Finish) -> None:
        """Run a job after those that wait; `on_done` runs under the group's lock, before the next job."""
        if len(group.jobs) >= MAX_JOBS:
            on_done(ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "too many changes of the group are in progress"))
            return

        def finish(outcome: Outcome) -> None:
            try:
                on_done(outcome)
            finally:
                group.jobs.popleft()
                if group.jobs:
                    self._later(group.jobs[0])

        def run() -> None:
            with group.lock:
                try:
                    if group.is_dead:
                        raise ApiError(ErrorCode.NOT_COORDINATOR)
                    job(finish)
                except ApiError as error:
                    finish(error)

        group.jobs.append(run)
        if len(group.jobs) == 1:
            self._later(run)

    def initialize(
        self, update: ShareUpdate, topics: Topics, start_offset: Callable[[ShareKey], int], finish: Finish
    ) -> None:
        """The steps of a job that creates or replaces state. The state epoch is the group's epoch."""
        group = update.group
        epoch = group.epoch

        def persist(key: ShareKey, done: Done) -> None:
            self._services.persister.initialize(key, epoch, start_offset(key), done)

        self._run(update, topics, Ledger.begin_initializing, persist, Ledger.finish_initializing, finish)

    def delete(self, group: ShareGroup, topics: Topics, finish: Finish) -> None:
        """The steps of a job that deletes the state of whole topics."""

        def persist(key: ShareKey, done: Done) -> None:
            self._services.persister.delete(key, done)

        self._run(ShareUpdate(group), topics, Ledger.begin_deleting, persist, Ledger.finish_deleting, finish)

    def _run(
        self,
        update: ShareUpdate,
        topics: Topics,
        begin: Callable[[Ledger, Topics], Ledger],
        persist: Callable[[ShareKey, Done], None],
        end: Callable[[Ledger, Topics], Ledger],
        finish: Finish,
    ) -> None:
        """Store the ledger from `begin`, call `persist` for each partition, and store the ledger from `end`.

        A topic counts as done only if all its partitions are.
        """
        group = update.group

        def persisted(results: Mapping[ShareKey, ApiError | None]) -> None:
            failures = {key: error for key, error in results.items() if error is not None}
            succeeded = without(topics, {key.topic_id for key in failures})
            with group.lock:
                self._store(ShareUpdate(group), end(group.ledger, succeeded), partial(finish, failures), finish)

        def call_persister() -> None:
            if group.is_dead:
                with group.lock:
                    finish(ApiError(ErrorCode.NOT_COORDINATOR))
                return
            gather(keys_of(group.group_id, topics), persist, lambda results: self._later(partial(persisted, results)))

        self._store(update, begin(group.ledger, topics), partial(self._later, call_persister), finish)

    def _store(self, update: ShareUpdate, ledger: Ledger, then: Callable[[], None], fail: Finish) -> None:
        if update.group.is_dead:
            fail(ApiError(ErrorCode.NOT_COORDINATOR))
            return
        if ledger != update.group.ledger:
            update.make(SetLedger(ledger))
        self._directory.write(update, lambda error: fail(ApiError(error)) if error else then())

    def _later(self, step: Callable[[], None]) -> None:
        self._scheduler.schedule_once("share-group-state", step)


def keys_of(group_id: str, topics: Topics) -> list[ShareKey]:
    """The share partitions of these topics, in order."""
    return [
        ShareKey(group_id, topic_id, number)
        for topic_id, topic in topics.items()
        for number in sorted(topic.partitions)
    ]


def first_error(outcome: Outcome) -> ApiError | None:
    """The first error of a job's outcome, or None if everything succeeded."""
    return outcome if isinstance(outcome, ApiError) else next(iter(outcome.values()), None)
