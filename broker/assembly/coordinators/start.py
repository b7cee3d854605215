"""Starts the share, group and transaction coordinators, and checks and connects their internal topics."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import partial

from odradek.broker.admin.internal_topics import creation_settings, required_configs
from odradek.broker.assembly.coordinators.groups import make_group_coordinator
from odradek.broker.assembly.coordinators.share_groups import BrokerShareServices
from odradek.broker.assembly.coordinators.share_partitions import LazySharePartitions
from odradek.broker.assembly.coordinators.share_state import ShareState
from odradek.broker.assembly.coordinators.transactions import Transactions
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.missed_deletions import MissedDeletions
from odradek.broker.requests.context import BrokerContext
from odradek.controller.topic_names import INTERNAL_TOPICS, OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.assembly.coordinators.start")

RETRY_MS = 1_000


def start_shares(context: BrokerContext, scheduler: Scheduler, started: Started) -> None:
    state = ShareState(context, scheduler)
    started.add("share coordinator", state.shutdown)
    context.coordinator_hooks[SHARE_TOPIC] = state.coordinator
    context.share_partitions = LazySharePartitions(context, scheduler)
    context.share_coordinator, context.share_persister = state.coordinator, state.persister
    context.dead_letters = state.dead_letters


def start_coordinators(context: BrokerContext, scheduler: Scheduler, started: Started) -> None:
    share_services = BrokerShareServices(context)
    started.add("share group look-ups", share_services.shutdown)
    groups = context.coordinator_hooks[OFFSETS_TOPIC] = make_group_coordinator(context, share_services)
    started.add("group coordinator", groups.shutdown)
    on_deletion = context.partition_deletion_listeners
    on_deletion.append(groups.on_partitions_deleted)
    missed = MissedDeletions(context.zk, context.metadata_cache, scheduler, on_deletion)
    context.before_metadata_update = missed.before_update

    transactions = Transactions(context, scheduler)
    started.add("transaction coordinator", transactions.shutdown)
    context.coordinator_hooks[TRANSACTION_TOPIC] = transactions.coordinator

    counts = {OFFSETS_TOPIC: groups.owned.set_partitions, TRANSACTION_TOPIC: transactions.set_partitions}
    internal_topics = InternalTopicCheck(context, scheduler, counts)
    internal_topics.start()
    context.internal_topic_listeners.append(internal_topics.on_topic)
    context.group_coordinator, context.txn_coordinator = groups, transactions.coordinator
    context.transaction_verifier, context.partition_adder = transactions.verifier, transactions.partition_adder


class InternalTopicCheck:
    """Gives the coordinators the real partition counts, and sets the required configs that a topic lacks.

    An administrator, an earlier release or a Kafka broker may have created the topic with other settings than this
    broker would use.

    A config that an operator has set on the topic is never changed; a dangerous value is logged.
    """

    def __init__(
        self, broker: BrokerContext, scheduler: Scheduler, set_partitions: Mapping[str, Callable[[int], None]]
    ) -> None:
        """`set_partitions` has, by topic, the function that gives its coordinator the number of partitions."""
        self._broker = broker
        self._scheduler = scheduler
        self._set_partitions = set_partitions
        self._checked: dict[str, bytes | None] = {}  # lock-free: single reads and writes, and a check may be repeated
        self._scheduled: set[str] = set()  # likewise; it keeps an outage of ZooKeeper from occupying every thread

    def start(self) -> None:
        """Check the topics that exist now."""
        for name in sorted(INTERNAL_TOPICS):
            self._check(name)

    def on_topic(self, name: str, topic_id: bytes, may_wait: bool) -> None:
        """Check an internal topic that a controller has named, unless it has been checked.

        It is read from ZooKeeper, in the background unless `may_wait`.
        """
        if name in self._checked and topic_id in (ZERO_UUID, self._checked[name]):
            return
        if may_wait:
            self._check(name)
        elif name not in self._scheduled:
            self._schedule(name, 0)

    def _schedule(self, name: str, delay_ms: int) -> None:
        def check() -> None:
            if not self._check(name) and self._broker.metadata_cache.contains_topic(name):
                self._schedule(name, RETRY_MS)  # this broker's ZooKeeper server may lag
            else:
                self._scheduled.discard(name)

        self._scheduled.add(name)
        self._scheduler.schedule_once("internal topic", check, delay_ms)

    def _check(self, name: str) -> bool:
        """Read a topic from ZooKeeper, pass on its partition count, and check its replication factor and configs.

        Returns whether the topic was found.
        """
        try:
            znode = self._broker.zk.topic(name)
        except (ZkError, PayloadError) as error:
            logger.warning("cannot read the internal topic %s: %s", name, error)
            return False
        if znode is None or not znode.assignment:
            return False
        if name in self._set_partitions:
            self._set_partitions[name](len(znode.assignment))
        self._checked[name] = znode.topic_id
        replicas = min(len(each.replicas) for each in znode.assignment.values())
        configured = creation_settings(name, self._broker.config).replication_factor
        if replicas < configured:
            logger.warning(
                "the internal topic %s has replication factor %d, not the configured %d; add replicas with "
                "`odradek reassign`",
                name, replicas, configured,
            )  # fmt: skip
        self._scheduler.schedule_once("internal topic configs", partial(self._check_configs, name))
        return True

    def _check_configs(self, name: str) -> None:
        required = required_configs(name, self._broker.config)
        try:
            edit, path = self._broker.zk_admin.edit_configs(), f"{paths.TOPIC_CONFIG}/{name}"
            overrides = edit.config(path)
            if missing := {key: value for key, value in required.items() if key not in overrides}:
                edit.change_configs(path, overrides | missing)
                logger.warning("set the configs that the internal topic %s lacked: %s", name, missing)
        except (ControllerMovedError, ZkError):
            self._scheduler.schedule_once("internal topic configs", partial(self._check_configs, name), RETRY_MS)
            return
        except (ApiError, PayloadError) as error:
            logger.error("cannot set the configs %s of the internal topic %s: %s", required, name, error)
            return
        for key, value in required.items():
            if overrides.get(key, value).strip().lower() != value:
                logger.warning(
                    "the internal topic %s has %s=%s, which can lose its coordinator's state; run "
                    "`odradek configs set --topic %s %s=%s`",
                    name, key, overrides[key], name, key, value,
                )  # fmt: skip
