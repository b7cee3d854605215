"""Starts the share, group and transaction coordinators, and connects them to their internal topics."""

from __future__ import annotations

from odradek.broker.assembly.coordinators.groups import make_group_coordinator
from odradek.broker.assembly.coordinators.internal_topics import InternalTopicCheck
from odradek.broker.assembly.coordinators.share_groups import BrokerShareServices
from odradek.broker.assembly.coordinators.share_partitions import LazySharePartitions
from odradek.broker.assembly.coordinators.share_state import ShareState
from odradek.broker.assembly.coordinators.transactions import Transactions
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.missed_deletions import MissedDeletions
from odradek.broker.internal_topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.subsystems import Coordinators, Shares
from odradek.timer.scheduler import Scheduler


def start_shares(context: BrokerContext, scheduler: Scheduler, started: Started) -> Shares:
    state = ShareState(context, scheduler)
    started.add("share coordinator", state.shutdown)
    context.coordinator_hooks[SHARE_TOPIC] = state.coordinator
    return Shares(LazySharePartitions(context, scheduler), state.coordinator, state.persister, state.dead_letters)


def start_coordinators(context: BrokerContext, scheduler: Scheduler, started: Started) -> Coordinators:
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
    return Coordinators(groups, transactions.coordinator, transactions.verifier, transactions.partition_adder)
