"""The requests that the active controller answers. Each becomes an event and is answered exactly once.

Callbacks are called on the event thread or, if the request is dropped because the session expired, on the session's
thread. A broker that is not the controller answers NOT_CONTROLLER; a request dropped from the queue is answered so
too, since the sender has to look for the new controller (Kafka leaves some of those without an answer).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, TypeVar

from odradek.controller.brokers.changes import BrokerChanges
from odradek.controller.brokers.shutdowns import Shutdown
from odradek.controller.context import ControllerContext
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import Plan
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.reply import Reply
from odradek.controller.events.series import Series
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.features import Features, FeatureUpdate
from odradek.controller.partitions.election_requests import ElectionResult, ElectionType, LeaderElections
from odradek.controller.partitions.isr_changes import IsrChanges
from odradek.controller.partitions.move_plans import DroppedLeaders
from odradek.controller.partitions.preferred import PreferredElection
from odradek.controller.partitions.reassignment import PartitionError, Reassignment
from odradek.controller.topics.young import end_youth
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import ReplicaAssignment
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.machine_tags import StoppingBrokers
from odradek.network.protocol.messages.allocate_producer_ids import (
    AllocateProducerIdsRequest,
    AllocateProducerIdsResponse,
)
from odradek.network.protocol.messages.alter_partition import AlterPartitionRequest, AlterPartitionResponse
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)
from odradek.network.protocol.messages.controlled_shutdown import (
    ControlledShutdownRequest,
    ControlledShutdownResponse,
    RemainingPartition,
)
from odradek.network.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)
from odradek.network.protocol.messages.update_features import (
    UpdatableFeatureResult,
    UpdateFeaturesRequest,
    UpdateFeaturesResponse,
)
from odradek.network.protocol.replica_tags import carried, is_tagged

logger = logging.getLogger("controller.incoming_requests")

ResultT = TypeVar("ResultT")


class ControllerRequests:
    """The request half of `Controller`, which sets the attributes."""

    context: ControllerContext
    _core: ControllerCore
    _brokers: BrokerChanges
    _isr: IsrChanges
    _elections: LeaderElections
    _reassignment: Reassignment
    _features: Features

    @property
    def is_active(self) -> bool:
        raise NotImplementedError

    def alter_partition(
        self, request: AlterPartitionRequest, version: int, callback: Callable[[AlterPartitionResponse], None]
    ) -> None:
        """Enqueue a leader's request to change the ISRs of some of its partitions."""

        def run() -> None:
            try:
                response = self._isr.alter_partition(request, version)
            except (ControllerMovedError, SessionExpiredError):
                callback(AlterPartitionResponse(error_code=ErrorCode.NOT_CONTROLLER))
                raise
            except Exception:
                logger.exception("AlterPartition of broker %d failed", request.broker_id)
                callback(AlterPartitionResponse(error_code=ErrorCode.UNKNOWN_SERVER_ERROR))
                return
            callback(response)
            if response.error_code == ErrorCode.NONE:
                self._isr.after_alter_partition(response, version)

        def drop() -> None:
            callback(AlterPartitionResponse(error_code=ErrorCode.NOT_CONTROLLER))

        self._core.enqueue("AlterPartitionReceived", ControllerState.ISR_CHANGE, run, drop)

    def controlled_shutdown(
        self, request: ControlledShutdownRequest, callback: Callable[[ControlledShutdownResponse], None]
    ) -> None:
        """Move leaders away from a broker that wants to stop; the answer names the partitions that it still leads."""
        stopping = carried(request, StoppingBrokers) or StoppingBrokers()
        together = {each.broker_id: each.broker_epoch for each in stopping.brokers}

        def refuse(code: ErrorCode) -> None:
            callback(ControlledShutdownResponse(error_code=code))

        def answer(remaining: Iterable[TopicPartition]) -> None:
            callback(
                ControlledShutdownResponse(
                    remaining_partitions=[
                        RemainingPartition(topic_name=item.topic, partition_index=item.partition) for item in remaining
                    ]
                )
            )

        plan = Shutdown(self._core, request.broker_id, request.broker_epoch, together)
        reply = Reply(plan.remaining, answer, refuse, ErrorCode.STALE_CONTROLLER_EPOCH)
        serve = partial(self._serve, reply, plan)
        self._core.enqueue(f"ControlledShutdown({request.broker_id})", plan.state, serve, reply.abandon)

    def elect_leaders(
        self,
        partitions: Sequence[TopicPartition],
        election: ElectionType,
        callback: Callable[[dict[TopicPartition, ElectionResult]], None],
        *,
        is_injected: bool = False,
    ) -> None:
        """Elect leaders; the caller may wait until its metadata shows the leaders in the results."""

        def refuse(code: ErrorCode) -> None:
            callback({partition: ElectionResult(code) for partition in partitions})

        name, state = "ReplicaLeaderElection", ControllerState.MANUAL_LEADER_BALANCE
        elect = partial(self._elections.from_api, election=election)
        if election is ElectionType.UNCLEAN or is_injected:
            self._request(name, state, lambda: elect(partitions), callback, refuse)
            return
        plan = PreferredElection(self._core, partitions, elect)
        self._request(name, state, lambda: plan.results, callback, refuse, plan)

    def alter_partition_reassignments(
        self,
        request: AlterPartitionReassignmentsRequest,
        callback: Callable[[AlterPartitionReassignmentsResponse], None],
    ) -> None:
        """Start, replace or (null target) cancel moves; answered when they are accepted, not when they are done."""
        targets: dict[TopicPartition, Sequence[int] | None] = {
            TopicPartition(topic.name, item.partition_index): item.replicas
            for topic in request.topics
            for item in topic.partitions
        }
        allow_change = request.allow_replication_factor_change

        def reassign() -> dict[TopicPartition, PartitionError]:
            if is_tagged(request):
                end_youth(self._core, self._core.context.young)
            return self._reassignment.from_api(targets, allow_replication_factor_change=allow_change)

        def answer(results: dict[TopicPartition, PartitionError]) -> None:
            topics: dict[str, ReassignableTopicResponse] = {}
            for partition, result in results.items():
                topic = topics.setdefault(partition.topic, ReassignableTopicResponse(name=partition.topic))
                topic.partitions.append(
                    ReassignablePartitionResponse(
                        partition_index=partition.partition,
                        error_code=result.code,
                        error_message=result.message or (None if result.ok else result.code.message),
                    )
                )
            callback(
                AlterPartitionReassignmentsResponse(
                    allow_replication_factor_change=allow_change, error_message="", responses=list(topics.values())
                )
            )

        self._request(
            "ApiPartitionReassignment",
            ControllerState.ALTER_PARTITION_REASSIGNMENT,
            reassign,
            answer,
            lambda code: callback(AlterPartitionReassignmentsResponse(error_code=code, error_message=code.message)),
            DroppedLeaders(self._core, targets, allow_change),
        )

    def list_partition_reassignments(
        self,
        request: ListPartitionReassignmentsRequest,
        callback: Callable[[ListPartitionReassignmentsResponse], None],
    ) -> None:
        """The running moves, of all partitions or of those asked for."""
        wanted: set[TopicPartition] | None = None
        if request.topics is not None:
            wanted = {
                TopicPartition(topic.name, number) for topic in request.topics for number in topic.partition_indexes
            }

        def answer(running: dict[TopicPartition, ReplicaAssignment]) -> None:
            topics: dict[str, OngoingTopicReassignment] = {}
            for partition, assignment in running.items():
                topic = topics.setdefault(partition.topic, OngoingTopicReassignment(name=partition.topic))
                topic.partitions.append(
                    OngoingPartitionReassignment(
                        partition_index=partition.partition,
                        replicas=list(assignment.replicas),
                        adding_replicas=list(assignment.adding),
                        removing_replicas=list(assignment.removing),
                    )
                )
            callback(ListPartitionReassignmentsResponse(error_message="", topics=list(topics.values())))

        self._request(
            "ListPartitionReassignments",
            ControllerState.LIST_PARTITION_REASSIGNMENT,
            lambda: self._reassignment.running(wanted),
            answer,
            lambda code: callback(ListPartitionReassignmentsResponse(error_code=code, error_message=code.message)),
        )

    def allocate_producer_ids(
        self, request: AllocateProducerIdsRequest, callback: Callable[[AllocateProducerIdsResponse], None]
    ) -> None:
        """A block of producer ids for a registered broker."""

        def allocate() -> AllocateProducerIdsResponse:
            registered = self.context.brokers.get(request.broker_id)
            if registered is None:
                return AllocateProducerIdsResponse(error_code=ErrorCode.BROKER_ID_NOT_REGISTERED)
            if registered.epoch != request.broker_epoch:
                return AllocateProducerIdsResponse(error_code=ErrorCode.STALE_BROKER_EPOCH)
            block = self._core.zk.allocate_producer_id_block(request.broker_id)
            return AllocateProducerIdsResponse(producer_id_start=block.first, producer_id_len=block.size)

        self._request(
            "AllocateProducerIds",
            ControllerState.IDLE,
            allocate,
            callback,
            lambda code: callback(AllocateProducerIdsResponse(error_code=code)),
        )

    def update_features(
        self, request: UpdateFeaturesRequest, version: int, callback: Callable[[UpdateFeaturesResponse], None]
    ) -> None:
        """Change finalized features. From version 2 on, one refusal fails the whole request."""
        updates = [FeatureUpdate.of(item, version) for item in request.feature_updates]

        def answer(results: dict[str, PartitionError]) -> None:
            if version >= 2:
                failed = next((result for result in results.values() if not result.ok), PartitionError())
                callback(UpdateFeaturesResponse(error_code=failed.code, error_message=failed.message))
                return
            callback(
                UpdateFeaturesResponse(
                    error_message=None,
                    results=[
                        UpdatableFeatureResult(feature=name, error_code=result.code, error_message=result.message)
                        for name, result in results.items()
                    ],
                )
            )

        self._request(
            "UpdateFeatures",
            ControllerState.UPDATE_FEATURES,
            lambda: self._features.update(updates, request.validate_only, all_or_none=version >= 2),
            answer,
            lambda code: callback(UpdateFeaturesResponse(error_code=code, error_message=code.message)),
        )

    def enable_default_unclean_leader_election(self) -> None:
        """Retry the elections of all leaderless partitions.

        Call it once the config has the cluster default of `unclean.leader.election.enable` turned on.
        """
        enqueue_in_term(
            self._core,
            "UncleanLeaderElectionEnable",
            ControllerState.UNCLEAN_LEADER_ELECTION_ENABLE,
            lambda: self._core.partitions.trigger_online(),
        )

    def enable_topic_unclean_leader_election(self, topic: str) -> None:
        """Retry a topic's elections, because its own `unclean.leader.election.enable` was turned on."""
        enqueue_in_term(
            self._core,
            f"TopicUncleanLeaderElectionEnable({topic})",
            ControllerState.TOPIC_UNCLEAN_LEADER_ELECTION_ENABLE,
            lambda: self._core.partitions.trigger_online(topic),
        )

    # -- events --------------------------------------------------------------------------------------------------------

    def _request(
        self,
        name: str,
        state: ControllerState,
        work: Callable[[], ResultT],
        answer: Callable[[ResultT], None],
        refuse: Callable[[ErrorCode], None],
        plan: Plan | None = None,
    ) -> None:
        """Enqueue a request: answered with what `work` returns, or refused (NOT_CONTROLLER if this one is not)."""
        reply = Reply(work, answer, refuse)
        self._core.enqueue(
            name, state, lambda: self._serve(reply, plan) if self.is_active else reply.abandon(), reply.abandon
        )

    def _serve(self, reply: Reply[Any], plan: Plan | None) -> None:
        """Run a request's plan, if it has one, and send its reply.

        The reply comes in a later event if the plan replaces leaders that have to drain first.
        """
        if isinstance(plan, Series):
            reply.send_unless(partial(plan.start, reply))
        else:
            reply.send_unless(lambda: plan is not None and self._core.drains.begin(plan, reply))
