"""The invariants of elections. They follow from ZooKeeper's data, and from how each broker has stopped."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import dataclass, field

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PartitionState, decode_controller
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.operators.model import Batch, Topic
from tests.simulation.operators.replicas import Replicas
from tests.simulation.real.brokers import SimBroker

PROMPT_MS = 5_000
"""For an election that waits for nobody: a session's timeout, a new controller, and its retries."""
LONE_MEMBER_MS = 30_000
_TRUSTED_AFTER_MS = 500
"""A replica learns that it is in the ISR again some time after ZooKeeper does."""


@dataclass
class _Watch:
    """One partition."""

    state: PartitionState
    last_leader: int
    replicas: set[int]
    process: object = None
    """The last one that was seen leading."""
    min_isrs: set[int] = field(default_factory=set)
    """The values since it last had a running leader."""
    in_doubt: dict[int, int] = field(default_factory=dict)
    """By broker, when it was last seen outside of a served ISR."""
    added: set[int] = field(default_factory=set)
    """Those in doubt that a reassignment has added. They count their logs as incomplete until they hear of the ISR."""
    owed: list[Batch] | None = None
    """Once the last leader has stopped cleanly: what it may have acknowledged without committing it."""
    is_promised: bool = False
    """Whether an election has to wait for that."""
    could_lead_ms: int | None = None
    """Since when another candidate has run."""
    due: tuple[str, int] | None = None
    """Why it has to get a leader, and by when."""


class Elections:
    """`look` has to be called often. Whoever stops, kills or cuts off a broker says so."""

    def __init__(self, replicas: Replicas, wait_ms: int, counts: Counter[str]) -> None:
        self.cluster = replicas.cluster
        self.unreachable: int | None = None
        """A broker that has its ZooKeeper session, but no connection to the others."""
        self._replicas = replicas
        self._wait_ms = wait_ms
        self._counts = counts
        states = {topic: self.cluster.state_of(topic.tp) for topic in replicas.topics.values()}
        self._watches = {topic: _Watch(state, state.leader, {*topic.replicas}) for topic, state in states.items()}

    @property
    def is_leader_due(self) -> bool:
        return any(watch.due for watch in self._watches.values())

    def doubt(self, broker: SimBroker) -> None:
        """It was killed, or another release has run on its files."""
        self._replicas.doubt(broker)
        for watch in self._watches.values():
            watch.in_doubt[broker.id] = self.cluster.runtime.now_ms()
            if watch.last_leader == broker.id:
                watch.is_promised = False

    def forget_promises(self) -> None:
        """Beside another release, elections follow Kafka's rules."""
        for watch in self._watches.values():
            watch.is_promised = False

    def stopped(self, broker: SimBroker) -> None:
        self.look()
        for topic, watch in self._watches.items():
            if watch.last_leader == broker.id and watch.owed is None:
                written = self._replicas.of[broker.id, topic]
                offset, tail = written.reached, []
                while (batch := written.written.get(offset)) is not None and offset < written.last.end:
                    tail.append(batch)
                    offset = batch.end
                watch.owed = [each for each in tail if not each.waits_for_followers]
                watch.is_promised = watch.process is broker.process

    def look(self) -> None:
        now_ms = self.cluster.runtime.now_ms()
        running = {each.id for each in self.cluster.brokers.values() if each.serving} - {self.unreachable}
        for topic, watch in self._watches.items():
            state = self.cluster.state_of(topic.tp)
            if state.leader >= 0 and (state.leader_epoch != watch.state.leader_epoch):
                self._elected(topic, watch, state, now_ms)
            watch.state = state
            self._note_added(topic, watch, now_ms)
            is_served = state.leader in running and self._leads(topic, state)
            for broker, seen_ms in list(watch.in_doubt.items()):
                if not (is_served and broker in running and broker in state.isr):
                    watch.in_doubt[broker] = now_ms
                elif now_ms - seen_ms > _TRUSTED_AFTER_MS:
                    del watch.in_doubt[broker]
                    watch.added.discard(broker)
            if is_served:
                watch.due = watch.owed = watch.could_lead_ms = None
                watch.process = self.cluster.brokers[state.leader].process
                watch.min_isrs.clear()
            else:
                self._check_wait(topic, watch, running, now_ms)

    def _note_added(self, topic: Topic, watch: _Watch, now_ms: int) -> None:
        before, watch.replicas = watch.replicas, {*topic.replicas}
        for broker in watch.replicas - before:
            watch.added.add(broker)
            watch.in_doubt[broker] = now_ms

    def _leads(self, topic: Topic, state: PartitionState) -> bool:
        partition = self.cluster.brokers[state.leader].server.context.replica_manager.partitions.get(topic.tp)
        return partition is not None and partition.is_leader

    def _elected(self, topic: Topic, watch: _Watch, state: PartitionState, now_ms: int) -> None:
        if state.leader == watch.last_leader:
            return
        if state.leader not in watch.state.isr:
            self._counts["early elections"] += 1
            has = self._replicas.of[state.leader, topic].written
            lost = [each for each in watch.owed or () if each.is_acknowledged and has.get(each.base) is not each]
            is_over = watch.could_lead_ms is not None and now_ms - watch.could_lead_ms >= self._wait_ms
            if lost and watch.is_promised and not is_over and watch.last_leader in topic.replicas:
                what = f"broker {state.leader} leads {topic} without {lost[0]}, which {watch.last_leader} acknowledged"
                raise InvariantBroken(Invariant.LAST_LEADER, what)
        watch.last_leader, watch.owed = state.leader, None

    def _check_wait(self, topic: Topic, watch: _Watch, running: set[int], now_ms: int) -> None:
        node = self.cluster.zookeeper.nodes.get(f"{paths.partition_state(topic.tp)}/eligible")
        candidates = {*watch.state.isr, *(json.loads(node.data)["eligible"] if node else ())} & {*topic.replicas}
        watch.min_isrs.add(int(topic.config["min.insync.replicas"]))
        started = {each.id for each in self.cluster.brokers.values() if each.up}
        if watch.could_lead_ms is None and candidates & started - {watch.last_leader}:
            watch.could_lead_ms = now_ms
        reason, limit_ms = self._reason(topic, watch, candidates, running) or (None, 0)
        if reason is None:
            watch.due = None
        elif watch.due is None or watch.due[0] != reason:
            watch.due = reason, now_ms + limit_ms
        elif now_ms > watch.due[1]:
            what = f"{topic} is {watch.state} for {limit_ms} ms, although {reason}"
            raise InvariantBroken(Invariant.NO_NEEDLESS_WAIT, what)

    def _reason(self, topic: Topic, watch: _Watch, candidates: set[int], running: set[int]) -> tuple[str, int] | None:
        """Why the partition has to get a leader, and how soon."""
        replicas, present = {*topic.replicas}, candidates & running
        if self.unreachable is not None and self.unreachable in (self._controller(), watch.state.leader):
            return None
        if replicas <= running:
            return "all replicas run", PROMPT_MS
        if watch.min_isrs == {1} and (members := running.intersection(watch.state.isr) - watch.added):
            return f"of its ISR {sorted(members)} run", LONE_MEMBER_MS + PROMPT_MS
        if self.unreachable in replicas:
            return None
        wait_ms = self._wait_ms if watch.owed and watch.last_leader not in running else 0
        if wait_ms > LONE_MEMBER_MS:
            return None
        if trusted := present - watch.in_doubt.keys():
            return f"the candidates {sorted(trusted)} run and are not in doubt", PROMPT_MS + wait_ms
        if len(present) >= max(2, *watch.min_isrs) and present - watch.added:
            return f"the candidates {sorted(present)} run", PROMPT_MS + wait_ms
        return None

    def _controller(self) -> int | None:
        node = self.cluster.zookeeper.nodes.get(paths.CONTROLLER)
        return node and decode_controller(node.data).broker_id
