"""The controller: elected among the brokers, it decides who leads which partition and tells everyone.

Every broker runs this. All work happens in events on one thread; ZooKeeper watches, broker answers and request
handlers only enqueue. What the events do stands in `brokers/`, `topics/`, `partitions/` and `features.py`; the two
state machines are executed for all of them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from odradek.controller import gauges
from odradek.controller.brokers.changes import BrokerChanges
from odradek.controller.brokers.departures import take_offline
from odradek.controller.brokers.missed_returns import make_up_for
from odradek.controller.brokers.registration import Reregistration
from odradek.controller.channel.interface import BrokerChannels
from odradek.controller.channel.request_batch import RequestBatch, ResponseHandlers
from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.elections.ballots import Timing
from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerEventManager, ControllerState, Event
from odradek.controller.events.survey import Survey
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.features import AwaitFeatureVersion, Features
from odradek.controller.incoming_requests import ControllerRequests
from odradek.controller.partitions.election_requests import LeaderElections
from odradek.controller.partitions.isr_changes import IsrChanges
from odradek.controller.partitions.reassignment import Reassignment
from odradek.controller.partitions.replica_reports import elect_waiting
from odradek.controller.partitions.restores import void_declared, void_remaining
from odradek.controller.partitions.widening import Widening
from odradek.controller.state_machines.first_states import derive_partition_states, derive_replica_states
from odradek.controller.state_machines.partitions import PartitionStateMachine
from odradek.controller.state_machines.replicas import ReplicaStateMachine
from odradek.controller.states import PartitionReplica
from odradek.controller.topics.changes import TopicChanges
from odradek.controller.topics.deletion import TopicDeletion
from odradek.controller.topics.untold import take_over_absences, untold_among
from odradek.controller.topics.young import take_over_young
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ChildHandler, DataHandler, SessionExpiredError, SessionHandler
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import BrokerInfo, PayloadError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrResponse
from odradek.network.protocol.messages.stop_replica import StopReplicaResponse
from odradek.network.protocol.messages.update_metadata import UpdateMetadataResponse
from odradek.platform.chance import Chance
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.worker import Workers

if TYPE_CHECKING:
    from odradek.reporting.metrics import Metrics
    from odradek.timer.clock import Clock
    from odradek.timer.scheduler import ScheduledTask, Scheduler

logger = logging.getLogger("controller.controller")

NO_CONTROLLER = -1
FIRST_REBALANCE_DELAY_MS = 5000
_VOID_RETRY_MS = 5000
_WAIT_ENDED = "ElectionWaitEnded"
_SESSION_HANDLER = "controller-session-handler"


class Controller(ControllerRequests):
    """One broker's controller component. Public methods may be called from any thread and do not block.

    Callbacks of requests are called exactly once, on the event thread or, if the request is dropped because the
    session expired, on the session's thread.
    """

    def __init__(
        self,
        broker_info: BrokerInfo,
        zk: ZkClient,
        channels: BrokerChannels,
        clock: Clock,
        scheduler: Scheduler,
        config: ControllerConfig,
        metrics: Metrics = NULL_METRICS,
        *,
        chance: Chance,
        on_new_broker_epoch: Callable[[int], None] = lambda epoch: None,
        await_feature_version: AwaitFeatureVersion | None = None,
        workers: Workers | None = None,
        is_candidate: Callable[[], bool] = lambda: True,
    ) -> None:
        """Build the controller, which does nothing until `startup`.

        `on_new_broker_epoch` gets the epoch when the broker is registered again after a session expired. The broker
        runs for election only while `is_candidate` says so.
        """
        self._is_candidate = is_candidate
        self.broker_info = broker_info
        self._zk = zk
        self._channels = channels
        self._clock = clock
        self._scheduler = scheduler
        self._config = config
        self._on_new_broker_epoch = on_new_broker_epoch
        self._events = ControllerEventManager(clock, self._event_failed, metrics, zk.session.waited_ns, workers)
        wait_ms = config.odradek_election_wait_ms
        timing = Timing(clock.monotonic_ms, clock.wall_ms, self._elect_in, wait_ms, self._events.call_in)
        self.context = context = ControllerContext(timing)
        batch = RequestBatch(
            config,
            context,
            channels,
            ResponseHandlers(
                self._leader_and_isr_answered, self._update_metadata_answered, self._stop_replica_answered
            ),
        )
        unclean = metrics.meter("kafka.controller", "ControllerStats", "UncleanLeaderElectionsPerSec")
        self._core = core = ControllerCore(
            config,
            context,
            zk,
            channels,
            batch,
            PartitionStateMachine(config, context, zk, batch, lambda _: unclean.mark()),
            ReplicaStateMachine(context, zk, batch),
            self._events.put,
            chance,
        )
        core.drains.count_in(metrics)
        self._on_topics = self._putter("TopicChange", ControllerState.TOPIC_CHANGE, self._topics_changed)
        self._on_deletions = self._putter("TopicDeletion", ControllerState.TOPIC_DELETION, self._deletion_requested)
        self._topics = TopicChanges(core, self._on_topics, self._on_deletions)
        self._deletion = TopicDeletion(core, self._topics.unwatch)
        self._reassignment = Reassignment(core, self._deletion)
        self._widening = Widening(core, self._reassignment)
        self._brokers = BrokerChanges(core, self._deletion, self._reassignment, self._widening)
        self._isr = IsrChanges(core, self._reassignment)
        self._elections = LeaderElections(core)
        self._features = Features(core, await_feature_version)
        self._registration = Reregistration(self._register, self._after_new_session, scheduler)
        self._active_id = NO_CONTROLLER
        self._rebalance_task: ScheduledTask | None = None
        self._closed = False
        gauges.register(metrics, lambda: self.is_active, context, lambda: self._events.state)

    # -- life ----------------------------------------------------------------------------------------------------------

    def startup(self, *, own_thread: bool = True) -> None:
        """Watch `/controller` and run for election. Without `own_thread` somebody has to call `step()`."""
        self._zk.session.register_session_handler(
            SessionHandler(_SESSION_HANDLER, self._before_new_session, self._after_new_session)
        )
        self._core.enqueue("Startup", ControllerState.CONTROLLER_CHANGE, self._startup)
        if own_thread:
            self._events.start()

    def step(self) -> float | None:
        """Process one event; None if there was none."""
        return self._events.step()

    def shutdown(self) -> None:
        """Resign without touching `/controller`, which goes with the session."""
        if self._closed:
            return
        self._closed = True
        self._zk.session.unregister_session_handler(_SESSION_HANDLER)
        self._events.close(Event("ShutdownEventThread", ControllerState.CONTROLLER_SHUTDOWN, self._expire))
        self._zk.session.unregister_data_handler(paths.CONTROLLER)

    @property
    def is_active(self) -> bool:
        """Whether this broker is the controller, as far as it knows: elected, not just named by `/controller`."""
        return self.context.epoch > 0 and self._active_id == self._config.broker_id

    @property
    def events(self) -> ControllerEventManager:
        """The event manager, for observers of its queue."""
        return self._events

    @property
    def active_controller_id(self) -> int:
        """The controller's id as last seen in ZooKeeper; -1 if there was none."""
        return self._active_id

    @property
    def epoch(self) -> int:
        """The controller epoch of this term; 0 if not controller."""
        return self.context.epoch

    # -- election, failover, resignation -------------------------------------------------------------------------------

    def _startup(self) -> None:
        self._zk.session.register_data_handler(
            DataHandler(
                paths.CONTROLLER,
                on_created=self._controller_changed,
                on_changed=self._controller_changed,
                on_deleted=lambda: self._core.enqueue("Reelect", ControllerState.CONTROLLER_CHANGE, self._reelect),
            )
        )
        self._zk.exists(paths.CONTROLLER)
        self._elect()

    def _controller_changed(self) -> None:
        self._core.enqueue("ControllerChange", ControllerState.CONTROLLER_CHANGE, self._maybe_resign)

    def _reelect(self, has_returned: bool = False) -> None:
        self._maybe_resign()
        self._elect(has_returned)

    def _elect(self, has_returned: bool = False) -> None:
        config, context = self._config, self.context
        self._follow_znode()
        if self._active_id != NO_CONTROLLER:
            logger.debug("Broker %d is controller, not running for election", self._active_id)
            return
        if not self._is_candidate():
            return
        try:
            context.epoch, context.epoch_zk_version = self._zk.register_controller(
                config.broker_id, self._clock.wall_ms()
            )
            self._active_id = config.broker_id
            logger.info("Broker %d is the controller now, epoch %d", config.broker_id, context.epoch)
            self._failover(has_returned)
        except ControllerMovedError as error:
            logger.info("Not controller: %s", error)
            self._maybe_resign()
        except SessionExpiredError:
            raise
        except Exception:
            logger.exception("Resigning: initialization as controller failed")
            self._move_controller()

    def _failover(self, has_returned: bool) -> None:
        """Take over: handlers first, then reads, so that no change in between is missed.

        The survey lists the brokers, and followers leave a leader that it omits. A broker that `has_returned` from an
        expiry has states to write before it can replace that leader, so it asks only after those.
        """
        zk, context, core = self._zk, self.context, self._core
        context.absences.expect()
        self._features.setup()
        for children in self._child_handlers:
            zk.session.register_child_handler(children)
        for request in self._request_handlers:
            zk.session.register_data_handler(request)
        zk.exists(paths.PREFERRED_ELECTION)
        zk.exists(paths.REASSIGN_PARTITIONS)
        zk.delete_log_dir_events(zk.log_dir_event_names(), core.fence)
        zk.delete_isr_changes(zk.isr_change_names(), core.fence)
        self._brokers.take_over()
        self._channels.start(context.brokers.values())
        survey = Survey(core)
        if not has_returned:
            survey.ask_all()  # the brokers respond while the partitions are read
        make_up_for(context, zk, void_declared(core, self._topics.load()))
        take_over_absences(context, zk)
        take_over_young(core)
        if has_returned:
            survey.ask_all()
        self._brokers.watch(context.brokers)
        waiting, ineligible = self._pending_deletions()
        self._deletion.init(waiting, ineligible)
        derive_partition_states(context)
        online, offline = derive_replica_states(context)
        take_offline(core, offline, survey, untold=online)
        started = self._reassignment.from_znode()
        self._reassignment.resume(lambda partition, _: partition not in started)
        self._deletion.resume()
        self._elections.pending_at_failover()
        self._widening.look_soon()
        self._void_later()
        if self._config.auto_leader_rebalance_enable:
            self._schedule_rebalance(FIRST_REBALANCE_DELAY_MS)

    def _void_later(self) -> None:
        """Come back to the states from a backup that could not be voided, while this term has any."""
        epoch = self.epoch

        def void() -> None:
            if self.epoch == epoch:
                try:
                    void_remaining(self._core)
                finally:
                    self._void_later()

        if self.context.unvoided:
            put = self._putter("VoidRestoredStates", ControllerState.CONTROLLER_CHANGE, void)
            self._scheduler.schedule_once("void-restored-states", put, _VOID_RETRY_MS)

    def _pending_deletions(self) -> tuple[set[str], set[str]]:
        """Topics queued for deletion, and topics that cannot be deleted now."""
        context = self.context
        queued = self._zk.topics_to_delete()
        unknown = queued - context.topics
        if unknown:
            self._zk.delete_topic_markers(sorted(unknown), self._core.fence)
        ineligible = {partition.topic for partition in context.reassigning}
        for topic in queued - unknown:
            replicas = context.replicas_of_topic(topic)
            offline = {each for each in replicas if not context.is_replica_online(each.replica, each.partition)}
            if offline - untold_among(context, self._zk, sorted(offline)):
                ineligible.add(topic)
        return queued - unknown, ineligible

    def _topics_changed(self) -> None:
        self._topics.topics_changed()
        self._widening.look_soon()

    def _deletion_requested(self) -> None:
        self._topics.deletion_requested(self._deletion)
        self._reassignment.end_deleted()

    def _moves_requested(self) -> None:
        self._topics.catch_up()
        self._reassignment.from_znode()

    @property
    def _child_handlers(self) -> list[ChildHandler]:
        """Return the handlers of the znodes whose children the active controller watches."""
        state = ControllerState
        table = (
            (paths.BROKER_IDS, "BrokerChange", state.BROKER_CHANGE, self._brokers.brokers_changed),
            (paths.LOG_DIR_EVENTS, "LogDirEventNotification", state.LOG_DIR_CHANGE, self._brokers.log_dirs_failed),
            (paths.ISR_CHANGES, "IsrChangeNotification", state.ISR_CHANGE, self._isr.notified),
        )
        handlers = [ChildHandler(path, self._putter(name, kind, process)) for path, name, kind, process in table]
        return [
            *handlers,
            ChildHandler(paths.TOPICS, self._on_topics),
            ChildHandler(paths.DELETE_TOPICS, self._on_deletions),
        ]

    @property
    def _request_handlers(self) -> list[DataHandler]:
        """Return the handlers of the znodes whose creation asks the active controller for work."""
        state = ControllerState
        elect = self._putter("ReplicaLeaderElection(znode)", state.MANUAL_LEADER_BALANCE, self._elections.from_znode)
        move = self._putter("ZkPartitionReassignment", state.ALTER_PARTITION_REASSIGNMENT, self._moves_requested)
        return [
            DataHandler(paths.PREFERRED_ELECTION, on_created=elect),
            DataHandler(paths.REASSIGN_PARTITIONS, on_created=move),
        ]

    def _resign(self) -> None:
        """Stop everything and forget everything; `/controller` and the other brokers are left alone."""
        session = self._zk.session
        if self.context.epoch:
            logger.info("Resigning as controller of epoch %d", self.context.epoch)
        for children in self._child_handlers:
            session.unregister_child_handler(children.path)
        for request in self._request_handlers:
            session.unregister_data_handler(request.path)
        self._brokers.stop_watching()
        self._topics.stop_watching()
        if self._rebalance_task is not None:
            self._rebalance_task.cancel()
            self._rebalance_task = None
        self._core.drains.abandon_all()
        self._channels.shutdown()
        self.context.reset()

    def _maybe_resign(self) -> None:
        self._zk.exists(paths.CONTROLLER)
        self._follow_znode()

    def _follow_znode(self) -> None:
        """Read who is controller, and end a term that is over. So only the active controller has an epoch."""
        was_active = self.is_active
        self._active_id = self._read_controller_id()
        if not was_active or self.is_active:
            return
        fence = self.context.epoch_zk_version
        self._resign()
        try:
            # Without an election since ours, `/controller` was overwritten by hand: nobody acts on that. Out with it.
            self._zk.delete_controller(fence)
        except ControllerMovedError:
            return
        self._active_id = NO_CONTROLLER

    def _move_controller(self) -> None:
        """Resign and delete `/controller`, so that another broker can be elected."""
        self._follow_znode()
        if not self.is_active:
            logger.warning("No need to resign: this broker is no longer the controller")
            return
        fence = self.context.epoch_zk_version
        self._active_id = NO_CONTROLLER
        self._resign()
        try:
            self._zk.delete_controller(fence)
        except ControllerMovedError:
            logger.warning("Another broker has already become the controller")

    def _read_controller_id(self) -> int:
        try:
            controller = self._zk.controller()
        except PayloadError:
            logger.exception("The content of %s cannot be read", paths.CONTROLLER)
            return NO_CONTROLLER
        return NO_CONTROLLER if controller is None else controller.broker_id

    # -- sessions ------------------------------------------------------------------------------------------------------

    def update_broker_info(self, broker_info: BrokerInfo) -> None:
        """Rewrite this broker's registration with new addresses.

        It raises `ZkError`, but a later session registers the new addresses all the same.
        """
        self.broker_info = broker_info
        self._zk.update_broker(broker_info, self._clock.wall_ms())

    def _before_new_session(self) -> None:
        """Replace all queued events with the expiry, and wait until the event thread has reached it.

        It runs on the session's thread. No earlier event may still be deciding when the new session begins.
        """
        expire = Event("Expire", ControllerState.CONTROLLER_CHANGE, self._expire)
        self._events.clear_and_put(expire)
        self._events.await_start(expire)

    def _expire(self) -> None:
        self._active_id = NO_CONTROLLER
        self._registration.stop()
        self._resign()

    def _after_new_session(self) -> None:
        self._core.enqueue("RegisterBrokerAndReelect", ControllerState.CONTROLLER_CHANGE, self._register_and_reelect)

    def _register_and_reelect(self) -> None:
        epoch = self._registration.attempt()
        if epoch is not None:
            self._on_new_broker_epoch(epoch)
            self._reelect(has_returned=True)

    def _register(self) -> int:
        return self._zk.register_broker(self.broker_info, self._clock.wall_ms())

    # -- answers of brokers (on channel threads) -----------------------------------------------------------------------

    def _leader_and_isr_answered(self, broker: int, response: LeaderAndIsrResponse) -> None:
        enqueue_in_term(
            self._core,
            f"LeaderAndIsrResponseReceived({broker})",
            ControllerState.LEADER_AND_ISR_RESPONSE,
            lambda: self._brokers.leader_and_isr_answered(broker, response),
        )

    def _update_metadata_answered(self, broker: int, response: UpdateMetadataResponse) -> None:
        if response.error_code != ErrorCode.NONE:
            logger.error("Broker %d refused UpdateMetadata: %s", broker, ErrorCode.of(response.error_code).name)

    def _stop_replica_answered(
        self, broker: int, response: StopReplicaResponse, deleted: frozenset[TopicPartition]
    ) -> None:
        codes = {
            partition: response.error_code or error.error_code
            for error in response.partition_errors
            if (partition := TopicPartition(error.topic_name, error.partition_index)) in deleted
        }
        if codes:
            enqueue_in_term(
                self._core,
                f"TopicDeletionStopReplicaResponseReceived({broker})",
                ControllerState.TOPIC_DELETION,
                lambda: self._replicas_deleted(broker, codes),
            )

    def _replicas_deleted(self, broker: int, codes: Mapping[TopicPartition, int]) -> None:
        started = self.context.topics_deletion_started
        failed = [item for item, code in codes.items() if item.topic in started and code != ErrorCode.NONE]
        done = [item for item, code in codes.items() if item.topic in started and code == ErrorCode.NONE]
        if failed:
            self._deletion.fail_replicas(PartitionReplica(item, broker) for item in failed)
        if done:
            self._deletion.complete_replicas(PartitionReplica(item, broker) for item in done)

    def _elect_in(self, delay_ms: int) -> None:
        def elect() -> None:
            elect_waiting(self._core, self._reassignment, sorted(self.context.without_leader))

        def put() -> None:
            # One event looks at all partitions. Their waits end one by one, and the reports must not queue behind that.
            if _WAIT_ENDED not in self._events.waiting():
                enqueue_in_term(self._core, _WAIT_ENDED, ControllerState.BROKER_CHANGE, elect)

        self._scheduler.schedule_once("election-wait", put, delay_ms)

    # -- rebalancing ---------------------------------------------------------------------------------------------------

    def _schedule_rebalance(self, delay_ms: int) -> None:
        put = self._putter("AutoPreferredReplicaLeaderElection", ControllerState.AUTO_LEADER_BALANCE, self._rebalance)
        self._rebalance_task = self._scheduler.schedule_once("auto-leader-rebalance-task", put, delay_ms)

    def _rebalance(self) -> None:
        try:
            self._elections.rebalance()
        finally:
            self._schedule_rebalance(self._config.leader_imbalance_check_interval_seconds * 1000)

    # -- events --------------------------------------------------------------------------------------------------------

    def _putter(self, name: str, state: ControllerState, process: Callable[[], object]) -> Callable[[], None]:
        return lambda: enqueue_in_term(self._core, name, state, process)

    def _event_failed(self, event: Event, error: Exception) -> None:
        if isinstance(error, ControllerMovedError):
            logger.info("Controller moved to another broker while processing %s: %s", event, error)
            try:
                self._maybe_resign()
            except SessionExpiredError:
                logger.info("The ZooKeeper session expired while resigning")
                self._expire()
        elif isinstance(error, SessionExpiredError):
            # A write may have been applied without this controller knowing it: what it remembers is worth nothing
            # any more, and nothing may be answered from it until the new session begins.
            logger.info("Session expired while processing %s: no longer controller", event)
            self._expire()
        else:
            logger.error("Error processing %s", event, exc_info=error)
