"""What old consumers get: records in the format their Fetch version knows.

Fetch 0 and 1 know messages of magic 0, 2 and 3 those of magic 1; zstd is known from version 10 on (KIP-110).
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from typing import Any, Final

from odradek.broker.replication.results import LogReadResult
from odradek.broker.requests.fetch.responses import FIRST_VERSION_OF_MAGIC_2, Layout, Member, Outcome, Responses
from odradek.log.config import LogConfig
from odradek.log.errors import LogError
from odradek.log.files.file_range import LogFileRange, MemoryRange
from odradek.log.files.read_errors import read_at
from odradek.log.partition.down_conversion import Convert, is_too_new
from odradek.log.records.append_types import Conversion
from odradek.log.records.batch import MAGIC_OFFSET
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode, error_of
from odradek.network.server.requests.request import Request

logger = logging.getLogger("broker.requests.fetch.old_consumers")

FIRST_VERSION_WITH_ZSTD: Final = 10
_ALLOW_CONVERSION: Final = "set message.downconversion.enable=true on the topic"
_REFUSED_PAUSE_MS: Final = 100
"""A consumer without its records would ask at once, again and again."""
_READ_ERRORS: Final = (LogError, EOFError, OSError)


@dataclass(frozen=True, slots=True)
class _ToConvert:
    """A partition's read result that awaits conversion.

    The result has its own range of the records, which the conversion replaces.
    """

    result: LogReadResult
    topic_partition: TopicPartition
    first_offset: int
    is_allowed: bool
    """If the topic forbids conversion, the records are read only to see whether they would need it."""


class OldResponses(Responses):
    """Replaces what a consumer cannot have by errors, and responds once its records are converted."""

    __slots__ = ()

    is_old = True

    @property
    def _magic(self) -> int:
        return 0 if self.version <= 1 else 1

    def respond(
        self,
        members: Sequence[Member],
        outcomes: list[Outcome],
        width: int,
        layout: Layout | None = None,
        pause_ms: int = 0,
    ) -> None:
        offsets = [each.data.fetch_offset for each, _ in outcomes]  # the first response lets the reader go on
        for member in members:
            request, _, _ = member
            own, unconverted = outcomes.copy(), []
            for index, (each, result) in enumerate(outcomes):
                if result.error:
                    continue
                config = self._config_of(tp := each.partition)
                if error := self._check(request, result, tp, config):
                    own[index] = each, LogReadResult(error)
                elif config is not None and result.size and self.version < FIRST_VERSION_OF_MAGIC_2:
                    own[index] = each, (mine := copy(result))
                    mine.records = result.records.slice(result.size)
                    unconverted.append(_ToConvert(mine, tp, offsets[index], config.message_downconversion_enable))
            if unconverted:
                self._await_conversion(member, own, width, unconverted)
            else:
                super().respond([member], own, width)

    def _config_of(self, tp: TopicPartition) -> LogConfig | None:
        partition = self._broker.replica_manager.partitions.get(tp)
        return None if partition is None or (log := partition.log) is None else log.config

    def _check(
        self, request: Request, result: LogReadResult, tp: TopicPartition, config: LogConfig | None
    ) -> ErrorCode:
        """The error for a partition whose records this old consumer cannot be given, or NONE.

        Any thread may call this: of the records it reads the first one's format at most.
        """
        if config is None:  # nobody knows any more what the partition allows
            return ErrorCode.NOT_LEADER_OR_FOLLOWER if result.size else ErrorCode.NONE
        if config.compression_type == "zstd":
            self._report(request, tp, "set the topic's compression.type to a codec other than zstd")
            return ErrorCode.UNSUPPORTED_COMPRESSION_TYPE
        is_forbidden = self.version < FIRST_VERSION_OF_MAGIC_2 and not config.message_downconversion_enable
        if is_forbidden and result.size and _begins_too_new(result.records, self._magic):
            self._report(request, tp, _ALLOW_CONVERSION)
            return ErrorCode.UNSUPPORTED_VERSION
        return ErrorCode.NONE

    def _await_conversion(self, member: Member, own: list[Outcome], width: int, unconverted: list[_ToConvert]) -> None:
        request, _, session = member

        def release() -> None:
            for each in unconverted:
                each.result.release()

        def give_up(_: Exception | None = None) -> None:
            release()
            if not request.response_ready_ns:
                session.give_up()
                request.close_connection()

        def job(convert: Convert) -> None:
            for each in unconverted:
                if request.is_gone:
                    give_up()
                    return
                self._convert(request, each, convert)
            Responses.respond(self, [member], own, width)
            release()

        if not self._broker.run_conversion(job, give_up):  # too many wait: it is as if there were no records yet
            release()
            super().respond([member], own, width, None, _REFUSED_PAUSE_MS)

    def _convert(self, request: Request, each: _ToConvert, convert: Convert) -> None:
        """Replace the records by converted ones, or by an error, as when the log has been cut below their end."""
        manager, result, tp = self._broker.replica_manager, each.result, each.topic_partition
        began_ns = manager.clock.monotonic_ns()
        try:
            if not each.is_allowed:
                if is_too_new(result.records.read(), self._magic):
                    _fail(result, ErrorCode.UNSUPPORTED_VERSION)
                    self._report(request, tp, _ALLOW_CONVERSION)
                return
            converted = convert(result.records, self._magic, each.first_offset)
        except _READ_ERRORS as error:
            code, _ = error_of(error)
            if code is ErrorCode.UNKNOWN_SERVER_ERROR:
                logger.error("%s: records cannot be converted for an old consumer: %s", tp, error)
            _fail(result, code)
            return
        if converted is not None:
            result.release()
            records: Any = converted.records
            result.records = records if isinstance(records, LogFileRange) else bytearray(records)
            result.size = len(records)
            manager.metrics.fetch_converted(tp.topic, converted.rewritten)
            request.converted(Conversion(converted.rewritten, manager.clock.monotonic_ns() - began_ns, result.size))

    def _report(self, request: Request, tp: TopicPartition, cure: str) -> None:
        """Log that a consumer is too old to read a topic, since the consumer itself often shows no error."""
        client, host = request.header.client_id, request.connection.client_host
        if self._broker.client_faults.is_new((host, client, tp.topic), self.version):
            logger.warning(
                "a client is too old: %r at %s cannot read topic %s with Fetch version %d; update the client, or %s",
                client, host, tp.topic, self.version, cure,
            )  # fmt: skip


def _begins_too_new(records: LogFileRange | MemoryRange, magic: int) -> bool:
    """Whether the first batch has a newer format than `magic`.

    Also False if that cannot be read: the conversion reads all of the records, and fails only their partition.
    """
    first = b""
    if isinstance(records, MemoryRange):
        first = records.read_at(MAGIC_OFFSET, 1)
    elif records.size > MAGIC_OFFSET:
        with suppress(*_READ_ERRORS):
            first = read_at(records.fd, 1, records.position + MAGIC_OFFSET)
    return bool(first) and first[0] > magic


def _fail(result: LogReadResult, code: ErrorCode) -> None:
    result.release()
    result.error = code
    result.high_watermark = result.last_stable_offset = result.log_start_offset = -1
