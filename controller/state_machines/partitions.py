"""Moving partitions between their states, many at a time: executes `states.PARTITION_TABLE`.

An invalid transition is logged and skipped; valid ones of the same call go on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Container, Generator, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from odradek.controller.channel.request_batch import RequestBatch
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.elections.eligibility import Ballot, Verdict
from odradek.controller.elections.rules import (
    Election,
    elect_by_reports,
    elect_empty,
    elect_for_controlled_shutdown,
    elect_for_reassignment,
    elect_offline,
    elect_preferred,
)
from odradek.controller.state_machines.first_states import derive_partition_states
from odradek.controller.state_machines.state_writes import write_states
from odradek.controller.states import PARTITION_TABLE, PartitionEffect, PartitionStatus, previous_states
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.log_starts import read_starts
from odradek.controller.zk.znodes.payloads import NO_LEADER, PartitionState
from odradek.log.topic_partition import TopicPartition
from odradek.platform.interning import interned

logger = logging.getLogger("controller.state_machines.partitions")

# An election rule: the current states of some partitions -> the outcome of each.
Rule = Callable[[dict[TopicPartition, PartitionState]], dict[TopicPartition, "Election | Exception"]]
Results = dict[TopicPartition, "PartitionState | Exception"]


def one_by_one(elect: Callable[[TopicPartition, PartitionState], Election]) -> Rule:
    """The rule of an election that looks at one partition at a time."""
    return lambda states: {partition: elect(partition, state) for partition, state in states.items()}


def _why_unled(partition: TopicPartition, verdict: Verdict) -> str:
    if verdict.is_lost:
        return f"No replica has the whole log of {partition}: mount the disks, or run `odradek log give-up --missing`"
    return (
        f"{partition} waits for replicas {list(verdict.awaited)}: no online replica is known to have every "
        "acknowledged record"
    )


class StateChangeFailed(Exception):
    """A transition of one partition or replica was not possible; nothing was written for it."""


class PartitionStateMachine:
    """Executes the table for the event thread."""

    def __init__(
        self,
        config: ControllerConfig,
        context: ControllerContext,
        zk: ZkClient,
        batch: RequestBatch,
        on_unclean_election: Callable[[TopicPartition], None] = lambda partition: None,
    ) -> None:
        self._config = config
        self._context = context
        self._zk = zk
        self._batch = batch
        self._on_unclean_election = on_unclean_election
        # An effect yields each partition that comes through, and that is when the partition's state is set.
        self._effects: dict[
            PartitionEffect, Callable[[Sequence[TopicPartition], Rule | None, Results], Iterator[TopicPartition]]
        ] = {
            PartitionEffect.NOTHING: lambda partitions, rule, results: iter(partitions),
            PartitionEffect.CREATE_LEADERSHIP: self._create_leadership,
            PartitionEffect.ELECT: self._elect,
        }

    # -- life of the machine -------------------------------------------------------------------------------------------

    def startup(self) -> None:
        """Derive the states from the leadership read at failover, then elect where a leader is missing."""
        derive_partition_states(self._context)
        self.trigger_online()

    def trigger_online(self, topic: str | None = None) -> Results:
        """Try to elect leaders for all New and Offline partitions (of one topic) that are not being deleted."""
        return self.elect_waiting(item for item in self._context.without_leader if topic in (None, item.topic))

    def elect_waiting(self, partitions: Iterable[TopicPartition]) -> Results:
        context = self._context
        waiting = sorted(
            item
            for item in partitions
            if item in context.without_leader
            and item.topic not in context.topics_to_delete
            and not self._is_being_asked(item)
        )
        return self.change(waiting, PartitionStatus.ONLINE, self.offline_rule())

    def _is_being_asked(self, partition: TopicPartition) -> bool:
        """Whether its election, clean or not, only waits for reports that are on their way."""
        ballots = self._context.ballots
        if (ballot := ballots.of(partition, self._context.leadership.get(partition))) is None:
            return False
        ballots.come_back(ballot.verdict())
        ballots.come_back(wait := ballot.unclean_wait())
        return wait is not None and ballot.verdict().leader == NO_LEADER

    def _lacks_only_copy(self, partition: TopicPartition) -> bool:
        """Whether it has no leader, and could only get one with an empty log in place of its records."""
        return any(each.lacks_only_copy for each in self._context.ballots.reports.get(partition, {}).values())

    # -- rules ---------------------------------------------------------------------------------------------------------

    def offline_rule(self, *, force_unclean: bool = False) -> Rule:
        def rule(states: dict[TopicPartition, PartitionState]) -> dict[TopicPartition, Election | Exception]:
            context = self._context
            online = {item: context.online_replicas(item) for item in states}
            ballots = {
                item: ballot for item in states if (ballot := context.ballots.of(item, states[item])) is not None
            }
            stuck = [item for item, ballot in ballots.items() if ballot.verdict().leader == NO_LEADER]
            # A guarded partition without a live ISR member first loses its leader, whereupon its replicas report.
            stuck += [
                item
                for item in states
                if online[item].isdisjoint(states[item].isr) and not context.ballots.is_guarded(item)
            ]
            missing = set(filter(self._lacks_only_copy, states))
            unclean = self._unclean_allowed([*stuck, *missing], force_unclean)
            outcomes: dict[TopicPartition, Election | Exception] = {}
            for item, state in states.items():
                allowed = unclean.get(item, False)
                if isinstance(allowed, Exception):
                    outcomes[item] = allowed
                elif item in missing and not allowed:
                    outcomes[item] = Election(None)
                elif item in missing and item not in ballots:
                    outcomes[item] = elect_empty(context.assignment(item), state, online[item])
                elif item in ballots:
                    outcomes[item] = elect_by_reports(ballots[item], unclean_allowed=allowed, is_forced=force_unclean)
                else:
                    outcomes[item] = elect_offline(
                        context.assignment(item), state, online[item], unclean_allowed=allowed
                    )
            return outcomes | self._with_starts(outcomes, ballots)

        return rule

    def _with_starts(
        self, outcomes: Mapping[TopicPartition, Election | Exception], ballots: Mapping[TopicPartition, Ballot]
    ) -> dict[TopicPartition, Election]:
        """The elections whose leader has missed a deletion, each with the log start that an earlier leader left."""
        elected = {
            item: (outcome, outcome.state)
            for item in ballots
            if isinstance(outcome := outcomes[item], Election) and outcome.state is not None
        }
        found = {}
        for item, start in read_starts(self._zk, list(elected)).items():
            election, state = elected[item]
            report = ballots[item].reports.get(state.leader)
            is_missed = report is None or report.recorded_start < start.offset
            if is_missed and start.topic_id == self._context.topic_ids.get(item.topic):
                eligibility = replace(state.eligibility, deleted=(start.epoch, start.offset))
                found[item] = replace(election, state=replace(state, eligibility=eligibility))
        return found

    def reassignment_rule(self) -> Rule:
        return self._among_online_replicas(elect_for_reassignment)

    def preferred_rule(self) -> Rule:
        return self._among_online_replicas(elect_preferred)

    def _among_online_replicas(self, elect: Callable[..., Election]) -> Rule:
        context = self._context
        return one_by_one(lambda item, state: elect(context.assignment(item), state, context.online_replicas(item)))

    def controlled_shutdown_rule(self) -> Rule:
        return self.handover_rule(self._context.shutting_down)

    def handover_rule(self, leaving: Collection[int]) -> Rule:
        """Leadership and ISR go to the replicas that are not in `leaving`."""

        def elect(partition: TopicPartition, state: PartitionState) -> Election:
            online = self._context.online_replicas(partition, or_shutting_down=True)
            return elect_for_controlled_shutdown(self._context.assignment(partition), state, online, leaving)

        return one_by_one(elect)

    def _unclean_allowed(
        self, partitions: Sequence[TopicPartition], force: bool
    ) -> dict[TopicPartition, bool | Exception]:
        """Whether a leader outside the ISR may be elected; topic configs are read only for those who need it."""
        if force:
            return dict.fromkeys(partitions, True)
        topics = sorted({item.topic for item in partitions})
        if not topics:
            return {}
        default = self._config.unclean_leader_election_enable
        allowed: dict[str, bool | Exception] = {}
        try:
            for topic, config in self._zk.topic_configs(topics).items():
                text = config.get("unclean.leader.election.enable")
                allowed[topic] = default if text is None else text.strip().lower() == "true"
        except (ControllerMovedError, SessionExpiredError):
            raise
        except Exception as error:
            logger.exception("Could not read topic configs for an election")
            allowed = dict.fromkeys(topics, error)
        return {item: allowed[item.topic] for item in partitions}

    # -- transitions ---------------------------------------------------------------------------------------------------

    def change(
        self, partitions: Sequence[TopicPartition], target: PartitionStatus, rule: Rule | None = None
    ) -> Results:
        """Move `partitions` to `target`; for elections, the new leadership or the failure of each.

        Raises only `ControllerMovedError` and `SessionExpiredError`. Other errors are logged and given as the result of
        each partition.
        """
        if not partitions:
            return {}
        try:
            with self._batch:
                return self._change(partitions, target, rule)
        except (ControllerMovedError, SessionExpiredError):
            raise
        except Exception as error:
            logger.exception("Moving partitions to %s failed", target.name)
            return dict.fromkeys(partitions, error)

    def _change(self, partitions: Sequence[TopicPartition], target: PartitionStatus, rule: Rule | None) -> Results:
        context = self._context
        results: Results = {}
        found: dict[PartitionEffect, list[TopicPartition]] = {}
        for partition in dict.fromkeys(partitions):
            current = context.partition_state(partition)
            effect = PARTITION_TABLE[current].get(target)
            if effect is None:
                results[partition] = self._refuse(partition, current, target)
            else:
                found.setdefault(effect, []).append(partition)
        for effect in PartitionEffect:
            if effect in found:
                for partition in self._effects[effect](found[effect], rule, results):
                    context.set_partition_state(partition, target)
        return results

    def _refuse(
        self, partition: TopicPartition, current: PartitionStatus, target: PartitionStatus
    ) -> StateChangeFailed:
        message = (
            f"Partition {partition} cannot go from {current.name} to {target.name}, "
            f"only from {previous_states(PARTITION_TABLE, target)}"
        )
        logger.error("%s", message)
        return StateChangeFailed(message)

    def _create_leadership(
        self, partitions: Sequence[TopicPartition], _: Rule | None, results: Results
    ) -> Iterator[TopicPartition]:
        context = self._context
        states: dict[TopicPartition, PartitionState] = {}
        for partition in partitions:
            live = tuple(item for item in context.replicas(partition) if context.is_replica_online(item, partition))
            if live:
                states[partition] = interned(PartitionState(live[0], 0, live, context.epoch))
            else:
                logger.error(
                    "No live replica among %s to lead new partition %s", context.replicas(partition), partition
                )
        if not states:
            return
        created = self._zk.create_partition_states(states, context.epoch_zk_version)
        there = [partition for partition, code in created.items() if code is Code.NODE_EXISTS]
        # Our own create whose answer was lost is recognised by its content, which carries our epoch.
        ours = (
            [item for item, found in self._zk.partition_states(there).items() if found == states[item]] if there else []
        )
        for partition, code in created.items():
            if code is not Code.OK and partition not in ours:
                logger.error("Could not create the state of partition %s: %s", partition, code.name)
                continue
            state = states[partition]
            context.set_leadership(partition, state)
            self._batch.add_leader_and_isr(state.isr, partition, state, context.assignment(partition), is_new=True)
            yield partition

    def _elect(
        self, partitions: Sequence[TopicPartition], rule: Rule | None, results: Results
    ) -> Iterator[TopicPartition]:
        if rule is None:
            raise ValueError("no leader election rule was specified")
        remaining = list(partitions)
        # Only the controller writes these, so what it knows is what is there; if not, the expected versions do not fit.
        # Where it would give up it looks: in the midst of an upgrade leaders of old still write ISRs themselves.
        leadership = self._context.leadership
        known = {partition: leadership[partition] for partition in remaining if partition in leadership}
        while remaining:
            unknown = [partition for partition in remaining if partition not in known]
            states = {**known, **self._current_states(unknown, results)} if unknown else known
            remaining = yield from self._elect_once(states, known, rule, results)
            known = {}
        failed = {item: str(results[item]) for item in partitions if isinstance(results.get(item), Exception)}
        self._context.absences.report(failed)

    def _elect_once(
        self,
        states: dict[TopicPartition, PartitionState],
        not_read: Container[TopicPartition],
        rule: Rule,
        results: Results,
    ) -> Generator[TopicPartition, None, list[TopicPartition]]:
        """Decide and write; returns the partitions whose state in ZooKeeper is another one by now, or may be."""
        context = self._context
        elections = rule(states) if states else {}
        chosen: dict[TopicPartition, Election] = {}
        writes: dict[TopicPartition, PartitionState] = {}
        retry: list[TopicPartition] = []
        for partition, outcome in elections.items():
            if isinstance(outcome, Exception):
                results[partition] = outcome
            elif self._lacks_only_copy(partition) and not outcome.is_by_reports:
                results[partition] = StateChangeFailed(f"The only copy of {partition} is missing on its broker")
            elif (ballot := context.ballots.of(partition, states[partition])) and not outcome.is_by_reports:
                results[partition] = StateChangeFailed(_why_unled(partition, ballot.verdict()))
            elif outcome.state is None and partition in not_read:
                retry.append(partition)
            elif outcome.state is None:
                results[partition] = StateChangeFailed(
                    f"No replica of {partition} can become leader: {states[partition]}, "
                    f"assigned {context.replicas(partition)}, live {sorted(context.live_ids)}"
                )
            else:
                chosen[partition] = outcome
                writes[partition] = context.ballots.successor(partition, states[partition], outcome.state)
        for partition, written in write_states(context, self._zk, writes).items():
            if isinstance(written, PartitionState):
                self._elected(partition, written, chosen[partition])
                results[partition] = written
                yield partition
            elif written is Code.BAD_VERSION:
                retry.append(partition)
            else:
                results[partition] = StateChangeFailed(f"Could not write the state of {partition}: {written.name}")
        return retry

    def _elected(self, partition: TopicPartition, state: PartitionState, election: Election) -> None:
        context = self._context
        if election.unclean:
            logger.warning("Unclean election of %d for %s: records may be lost", state.leader, partition)
            self._on_unclean_election(partition)
        context.absences.note_leader(partition)
        context.set_leadership(partition, state)
        self._batch.add_leader_and_isr(
            election.recipients, partition, state, context.assignment(partition), is_new=False
        )
        if election.is_by_reports:
            self._batch.mark_chosen(partition, state)

    def _current_states(
        self, partitions: Iterable[TopicPartition], failures: Results
    ) -> dict[TopicPartition, PartitionState]:
        """Fresh states from ZooKeeper of those partitions on which this controller may still decide."""
        wanted = list(partitions)
        found = self._zk.partition_states(wanted)
        usable: dict[TopicPartition, PartitionState] = {}
        for partition in wanted:
            state = found.get(partition)
            if state is None:
                failures[partition] = StateChangeFailed(f"{partition} has no state in ZooKeeper")
            elif state.controller_epoch > self._context.epoch:
                failures[partition] = StateChangeFailed(
                    f"The state of {partition} was written by controller epoch {state.controller_epoch}, "
                    f"newer than {self._context.epoch}"
                )
            else:
                usable[partition] = state
        return usable
