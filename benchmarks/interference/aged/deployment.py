"""Members of one group of the consumer protocol, of which a deployment replaces a fifth."""

from __future__ import annotations

import asyncio
import contextlib
import time
import uuid

from benchmarks.interference.aged.measure import WAIT_MS
from benchmarks.method.async_connection import AsyncConnection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest, TopicPartitions

_START_INTERVAL_S = 0.002
_NOT_YET = (ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR)


class _Member:
    def __init__(self, address: str, topics: list[str]) -> None:
        self.epoch, self.owned = 0, 0
        self.is_leaving = asyncio.Event()
        self.task = asyncio.create_task(self._run(address, topics))

    async def _run(self, address: str, topics: list[str]) -> None:
        host, port = address.split(":")
        connection = await AsyncConnection.open(host, int(port), "member", WAIT_MS, WAIT_MS)
        member_id = str(uuid.uuid4())
        request = self._request(member_id, [])
        request.subscribed_topic_names, request.rebalance_timeout_ms = topics, 300_000
        while not self.is_leaving.is_set():
            answer = await connection.call(request, 1)
            if answer.error_code in _NOT_YET:
                await asyncio.sleep(0.2)
                continue
            if answer.error_code:
                raise RuntimeError(f"a heartbeat failed: {answer}")
            self.epoch = answer.member_epoch
            request = self._request(member_id, None)
            if answer.assignment is not None:
                given = answer.assignment.topic_partitions
                request.topic_partitions = [
                    TopicPartitions(topic_id=t.topic_id, partitions=t.partitions) for t in given
                ]
                self.owned = sum(len(topic.partitions) for topic in given)
                continue
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self.is_leaving.wait(), answer.heartbeat_interval_ms / 1000)
        self.epoch = -1
        await connection.call(self._request(member_id, None), 1)
        await connection.close()

    def _request(self, member_id: str, owned: list[TopicPartitions] | None) -> ConsumerGroupHeartbeatRequest:
        return ConsumerGroupHeartbeatRequest(
            group_id="deployed", member_id=member_id, member_epoch=self.epoch, topic_partitions=owned
        )


class Deployment:
    """`partitions` has the topics' sizes; the first members read only the first topic, and each step adds one."""

    def __init__(self, address: str, size: int, partitions: dict[str, int]) -> None:
        self._address, self._size, self._partitions = address, size, partitions
        self._members: list[_Member] = []
        self._topics: list[str] = []

    async def step(self) -> None:
        """Start all members, or replace the oldest fifth. Returns when all partitions are owned at one epoch."""
        self._topics = list(self._partitions)[: len(self._topics) + 1]
        leaving, self._members = self._members[: self._size // 5], self._members[self._size // 5 :]
        for member in leaving:
            member.is_leaving.set()
        due = time.monotonic()
        while len(self._members) < self._size:
            self._members.append(_Member(self._address, self._topics))
            if (due := due + _START_INTERVAL_S) > time.monotonic():
                await asyncio.sleep(due - time.monotonic())
        total = sum(map(self._partitions.__getitem__, self._topics))
        async with asyncio.timeout(WAIT_MS / 1000):
            await asyncio.gather(*(member.task for member in leaving))
            while len({each.epoch for each in self._members}) > 1 or sum(each.owned for each in self._members) != total:
                for member in self._members:
                    if member.task.done():
                        member.task.result()
                await asyncio.sleep(0.05)
