"""Keeps the state up to date with the topic, and commits changes as the writer. Used on the event loop.

All instances write to `_schemas` in transactions under one transactional id. Starting an epoch of that id settles the
previous epoch's open transaction, and from then on the brokers refuse that epoch. So after an instance has read up to
its first write, no other can have committed a record that it has not seen.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from typing import Any, TypeVar

from odradek.client.errors import CommandError
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.client.routing import is_retriable
from odradek.client.transaction import Transaction, TransactionError, TransactionFencedError
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.registry.errors import Code, RestError
from odradek.registry.highest_ids import HighestIds
from odradek.registry.records import Record, Writer, writer_record
from odradek.registry.settings import Change
from odradek.registry.state import State
from odradek.registry.topic import SchemasTopic, TopicLostError, UnsafePolicyError

logger = logging.getLogger("registry.store")
T = TypeVar("T")
CATCH_UP_MS = 10_000
POLICY_INTERVAL_S = 30
_POLICY_TIMEOUT_MS = 2_000
_READ_BACKOFF_S = 1
_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)
_FENCED = (
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.PRODUCER_FENCED,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.INVALID_PRODUCER_ID_MAPPING,
    ErrorCode.UNKNOWN_PRODUCER_ID,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
)
FAILURES = (CommandError, TransactionError, ApiError, ProtocolError, OSError)
"""What a call to the cluster may raise."""
_STEP_TIMEOUT_MS = 15_000
_TRANSACTION_TIMEOUT_MS = 30_000
_SETTINGS = ProducerSettings(request_timeout_ms=_STEP_TIMEOUT_MS, delivery_timeout_ms=_STEP_TIMEOUT_MS)


class NotWriterError(Exception):
    """This instance is not the writer, or no longer. The request may be decided again."""

    def __init__(self, *, may_be_written: bool = False) -> None:
        self.may_be_written = may_be_written


class UncertainCommitError(CommandError):
    """The transaction may have been committed. The next epoch settles it."""


def transactional_id(topic: str) -> str:
    return f"odradek-registry-{topic}"


class Epoch:
    """One epoch of the transactional id. Every call blocks. After an error, only a new epoch may write."""

    def __init__(self, topic: SchemasTopic, ids: HighestIds) -> None:
        client = topic.client
        self._topic, self._ids = topic, ids
        self._transaction = Transaction(client, client.clock, transactional_id(topic.partition.topic), _STEP_TIMEOUT_MS)
        self._transaction.begin(_TRANSACTION_TIMEOUT_MS)
        self._producer = Producer(client, client.clock, _SETTINGS, self._transaction, on_stored=self._on_stored)
        self._end: int | None = None

    def commit(self, records: Sequence[Record], highest_ids: Mapping[str, int] | None = None) -> int:
        """Write all records or none. Returns an offset that a reader of committed records reaches only after them."""
        topic, now = self._topic, self._topic.client.clock.wall_ms()
        try:
            with contextlib.closing(self._producer):
                self._producer.send(topic.partition, [Batch.of([(now, key, value, ()) for key, value in records])])
                self._ids.send(self._producer, highest_ids or {})
                self._producer.flush()
            topic.check_identity()
            end = self._end or topic.high_watermark(_STEP_TIMEOUT_MS)
        except CommandError:
            with contextlib.suppress(*FAILURES):
                self._transaction.end(committed=False)
            raise
        try:
            self._transaction.end(committed=True)
        except FAILURES as error:
            raise UncertainCommitError(f"the commit was not acknowledged: {error}") from error
        return end

    def _on_stored(self, partition: object, batch: Batch, offset: int) -> None:
        """A broker that recognizes a retried batch may not report its offset."""
        if partition == self._topic.partition:
            self._end = offset + batch.count if offset >= 0 else None


class Store:
    """Keeps the state up to date with the topic, and commits changes to it.

    Call `load`, and then run `follow` as a task. `threads` makes an executor with the given name and size.
    """

    def __init__(self, topic: SchemasTopic, me: Writer, threads: Callable[[str, int], Executor]) -> None:
        self.state = State()
        self.me = me
        self.lost: str | None = None
        """Why the state can no longer be compared with the topic. It is then served read-only."""
        self._unsafe: str | None = None
        """Why a write would not last, at the latest check of the topic's cleanup.policy."""
        self._is_readable = True
        self._topic = topic
        self._ids = HighestIds(topic, _SETTINGS)
        self._watching = threads("policy", 1)
        self._reading, self._writing, self._asking = (threads(name, 1) for name in ("reader", "writer", "offsets"))
        self._position = 0
        self._advanced = asyncio.Event()
        self._epoch: Epoch | None = None
        self._write_lock = asyncio.Lock()
        self._end_lock = asyncio.Lock()
        self._asked = self._answered = self._end = 0

    @property
    def is_writer(self) -> bool:
        """Whether this instance is the writer, as far as it knows. Only the brokers know for certain."""
        return self._epoch is not None and self.state.writer == self.me

    @property
    def is_healthy(self) -> bool:
        """Whether the topic is intact, compacted and readable, at the latest look."""
        return self.lost is None and self._unsafe is None and self._is_readable

    async def load(self, replication_factor: int | None) -> None:
        """Read the whole topic. Raises one of FAILURES."""
        self._position = await _on(self._reading, self._topic.open, replication_factor)
        end = await _on(self._reading, self._topic.committed_end, self._topic.client.failover_timeout_ms)
        while self._position < end:
            await self._read()

    async def follow(self) -> None:
        """Apply new records until the topic is lost."""
        watching, saving = asyncio.create_task(self._watch_policy()), asyncio.create_task(self._save_ids())
        try:
            while self.lost is None:
                try:
                    await self._read()
                    self._is_readable = True
                except TopicLostError as error:
                    self._lose(error)
                except FAILURES as error:
                    self._is_readable = False
                    logger.warning("cannot read %s; retrying: %s", self._topic.partition.topic, error)
                    await asyncio.sleep(_READ_BACKOFF_S)
        finally:
            watching.cancel()
            saving.cancel()
            self._ids.close()

    async def catch_up(self) -> None:
        """Return when every write that was acknowledged before this call has been applied. Raises RestError.

        Concurrent callers share one ListOffsets request, if it was sent after they arrived.
        """
        self._check_topic()
        arrived = self._asked
        try:
            async with asyncio.timeout(CATCH_UP_MS / 1000):
                async with self._end_lock:
                    if self._answered <= arrived:
                        self._asked += 1
                        self._end = await _on(self._asking, self._topic.committed_end, CATCH_UP_MS)
                        self._answered = self._asked
                await self._reach(self._end)
        except TimeoutError:
            raise RestError(Code.TIMEOUT, f"Could not read to the end of {self._topic.partition.topic}") from None
        except FAILURES as error:
            raise RestError(Code.STORE, f"Cannot read {self._topic.partition.topic}: {error}") from None

    async def claim(self, replaced: Writer | None) -> None:
        """Become the writer, unless `replaced` has been succeeded meanwhile. Raises NotWriterError and RestError."""
        async with self._write_lock:
            if self.is_writer or self.state.writer is not replaced:
                return
            self._epoch = None
            epoch = await self._write(Epoch, self._topic, self._ids)
            await self._commit(epoch, [writer_record(self.me)])
            self.state.reserve(await self._write(self._ids.merge, dict(self.state.highest_ids)))
            if unrecorded := self.state.unrecorded_ids():
                await self._commit(epoch, unrecorded)
            self._epoch = epoch
            logger.info("this instance is now the writer")

    async def settled(self) -> None:
        """Wait for a claim that is in progress."""
        async with self._write_lock:
            pass

    async def commit(self, decide: Callable[[], Change]) -> Any:
        """Decide on the current state, write, and return the response. Raises NotWriterError and RestError."""
        async with self._write_lock:
            epoch = self._epoch
            if epoch is None or not self.is_writer:
                raise NotWriterError
            change = decide()
            if change.records:
                try:
                    await self._commit(epoch, change.records, change.highest_ids)
                except BaseException:  # also a cancellation: the state may lack this transaction
                    self._epoch = None
                    raise
            return change.response

    async def _commit(
        self, epoch: Epoch, records: Sequence[Record], highest_ids: Mapping[str, int] | None = None
    ) -> None:
        await self._reach(await self._write(epoch.commit, records, highest_ids))

    async def _save_ids(self) -> None:
        """Save the highest loaded ids in their own topic, so that none is reused if the schemas' topic is lost.

        A write saves them too. But another registry may have assigned them, and this one may never get a write. Reads
        do not wait for this.
        """
        if self.state.highest_ids:
            try:
                await _on(self._writing, self._ids.merge, dict(self.state.highest_ids))
            except FAILURES as error:
                logger.warning("cannot save the highest ids before the next write: %s", error)

    async def _write(self, call: Callable[..., T], *arguments: Any) -> T:
        self._check_topic()
        if self._unsafe is not None:
            raise RestError(Code.STORE, self._unsafe)
        try:
            return await _on(self._writing, call, *arguments)
        except FAILURES as error:
            if isinstance(error, TopicLostError):
                self._lose(error)
                self._check_topic()
            cause = error.cause if isinstance(error, ProduceError) else error
            code = cause.code if isinstance(cause, ApiError) else None
            if code in _TOO_LARGE:
                raise RestError(Code.SCHEMA_TOO_LARGE, "The record exceeds the topic's max.message.bytes") from None
            logger.warning("a write to %s failed: %s", self._topic.partition.topic, error)
            is_fenced = isinstance(error, TransactionFencedError | UncertainCommitError) or code in _FENCED
            if is_fenced or (isinstance(cause, OSError) and is_retriable(cause)):
                raise NotWriterError(may_be_written=isinstance(error, UncertainCommitError)) from None
            raise RestError(Code.STORE, f"Cannot write to {self._topic.partition.topic}: {error}") from None

    async def _watch_policy(self) -> None:
        while True:
            await asyncio.sleep(POLICY_INTERVAL_S)
            try:
                await _on(self._watching, self._topic.check_policy, _POLICY_TIMEOUT_MS)
                self._unsafe = None
            except UnsafePolicyError as error:
                self._unsafe = f"{error}. Writes are refused until then"
                logger.error("%s", self._unsafe)
            except FAILURES as error:
                logger.debug("cannot check the cleanup.policy of %s: %s", self._topic.partition.topic, error)

    async def _read(self) -> None:
        records, position = await _on(self._reading, self._topic.poll)
        for each in records:
            self.state.apply(*each)
        if position != self._position:
            self._position = position
            self._wake()

    async def _reach(self, offset: int) -> None:
        while self._position < offset:
            self._check_topic()
            await self._advanced.wait()

    def _wake(self) -> None:
        self._advanced.set()
        self._advanced = asyncio.Event()

    def _lose(self, error: TopicLostError) -> None:
        self.lost = (
            f"{error}. This instance serves the schemas in its memory and refuses writes; "
            "copy them to another registry before you restart it"
        )
        logger.error("%s", self.lost)
        self._wake()

    def _check_topic(self) -> None:
        if self.lost is not None:
            raise RestError(Code.STORE, self.lost)


async def _on(executor: Executor, call: Callable[..., T], *arguments: Any) -> T:
    return await asyncio.get_running_loop().run_in_executor(executor, call, *arguments)
