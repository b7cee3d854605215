"""A coordinator of share groups with a persister in memory."""

from __future__ import annotations

from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.groups.share.requests import ShareHeartbeat
from odradek.broker.coordinators.share.persister import StateSummary
from tests.support.groups import Answer, Coordinator


class Services:
    """`state` has (state epoch, start offset) by key. Calls wait in `held` while that is a list."""

    def __init__(self):
        self.max_size, self.persister = 3, self
        self.state, self.errors, self.held = {}, {}, None
        self.deleted_topics, self.ends = set(), {}

    def settings_of(self, group_id):
        return ShareSettings(session_timeout_ms=10_000)

    def find_deleted(self, topics, on_done):
        on_done(self.deleted_topics & topics.keys())

    def find_end_offsets(self, partitions, on_done):
        on_done(self.ends)

    def initialize(self, key, state_epoch, start_offset, on_done):
        self._call(key, lambda: self.state.update({key: (state_epoch, start_offset)}), on_done)

    def delete(self, key, on_done):
        self._call(key, lambda: self.state.pop(key, None), on_done)

    def summarize(self, key, on_done):
        epoch, start = self.state[key]
        on_done(self.errors.get(key.partition) or StateSummary(epoch, 7, start, 2))

    def release(self):
        held, self.held = self.held, None
        for call in held:
            call()

    def _call(self, key, effect, on_done):
        def call():
            error = self.errors.get(key.partition)
            if error is None:
                effect()
            on_done(error)

        call() if self.held is None else self.held.append(call)


class Shares(Coordinator):
    """The group is `g`, and the topic `t` has two partitions."""

    def __init__(self):
        self.services = Services()
        super().__init__(share_services=self.services)
        self.share = self.core.share
        self.topics.set("t", 2)

    def run(self):
        """Let the background steps that are due run."""
        for _ in range(12):
            self.scheduler.tick()

    def fail_over(self):
        self.epoch = getattr(self, "epoch", 0) + 2
        self.resign(self.epoch - 1)
        self.elect(self.epoch)
        self.run()

    def send(self, member_id="a", epoch=0, topics=("t",)):
        answer = Answer()
        self.share.heartbeat(ShareHeartbeat("g", member_id, epoch, topics=frozenset(topics)), answer)
        return answer

    def assigned(self, member_id="a", topics=("t",)):
        """The member's partitions once the background work that its heartbeat causes is done."""
        self.send(member_id, 0, topics)
        self.run()
        return self.send(member_id, 0, topics).value.assignment

    def administer(self, method, *arguments):
        answer = Answer()
        method(*arguments, answer)
        self.run()
        return answer

    @property
    def starts(self):
        return {key.partition: start for key, (_, start) in self.services.state.items()}
