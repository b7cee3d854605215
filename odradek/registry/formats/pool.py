"""Child processes that parse and compare schemas under limits on time and memory, so that none stalls the server."""

from __future__ import annotations

import asyncio
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from odradek.platform.helper_link import Message
from odradek.platform.helper_process import MEMORY_BYTES, Helper, HelperError
from odradek.registry.formats.values import (
    InvalidSchemaError,
    Parsed,
    SchemaTooLargeError,
    Source,
    TooExpensiveError,
    UnavailableError,
)

_WAIT_S = 30
"""For a free child, and again for a new one to start."""
_ERRORS = {each.__name__: each for each in (InvalidSchemaError, SchemaTooLargeError, UnavailableError)}
_CLOSED = "the registry is shutting down"


class Pool:
    """The functions of `operations` for one event loop. A child starts only when a call finds no idle one.

    Calls raise InvalidSchemaError or UnavailableError. A call that is cancelled or takes longer than `timeout_ms` ends
    its child.
    """

    def __init__(self, size: int = 2, timeout_ms: int = 5_000) -> None:
        self._timeout_ms = timeout_ms
        self._slots = asyncio.Semaphore(size)
        self._threads = ThreadPoolExecutor(size, "schema-pool")  # each waits for a child's response
        self._folders: dict[Helper, str] = {}
        """Every child, with the folder of its temporary files."""
        self._idle: list[Helper] = []
        self._is_closed = False

    @property
    def pids(self) -> list[int]:
        """The process ids of the children."""
        return [pid for each in self._folders if (pid := each.pid) is not None]

    async def parse(self, source: Source) -> Parsed:
        """Read a schema and print it."""
        *texts, faults = await self._call("parse", [source])
        return Parsed(*texts)._replace(faults=tuple(faults))

    async def serialized(self, source: Source) -> str:
        """A Protobuf schema's FileDescriptorProto in base64. For another kind, the text."""
        return str(await self._call("serialized", [source]))

    async def resolved(self, source: Source) -> str:
        """An Avro schema with the types of its references written out."""
        return str(await self._call("resolved", [source]))

    async def reasons(self, reader: Source, writer: Source, lenient: bool = False) -> list[str]:
        """Why `reader` cannot read the data of `writer`; empty if it can."""
        return list(await self._call("reasons", [reader, writer], lenient))

    async def changed_meanings(self, reader: Source, writer: Source) -> list[str]:
        """Where `reader` would silently take a value of `writer` for another."""
        return list(await self._call("changed_meanings", [reader, writer]))

    async def close(self) -> None:
        """End the children. Calls in progress and later calls raise UnavailableError."""
        self._is_closed = True
        for child in list(self._folders):
            self._stop(child)
        self._threads.shutdown()

    async def _call(self, operation: str, sources: list[Source], *options: Any) -> Any:
        for each in sources:
            each.check_limits()
        try:
            async with asyncio.timeout(_WAIT_S):
                await self._slots.acquire()
        except TimeoutError:
            raise UnavailableError("the registry is busy with other schemas") from None
        try:
            child = await self._child()
            error, result = await self._ask(child, [operation, sources, options], self._timeout_ms)
            self._idle.append(child)
        except HelperError as failure:
            raise self._failure(failure) from None
        finally:
            self._slots.release()
        if error is not None:
            raise _ERRORS[error](result)
        return result

    async def _child(self) -> Helper:
        if self._is_closed:
            raise UnavailableError(_CLOSED)
        while self._idle:
            child = self._idle.pop()
            if child.is_running:
                return child
            self._stop(child)
        child = Helper("odradek.registry.formats.child", "the process that parses schemas")
        try:
            self._folders[child] = tempfile.mkdtemp(prefix="odradek-registry-")
            child.start()
            await self._ask(child, self._folders[child], _WAIT_S * 1000)
        except (HelperError, OSError) as error:
            self._stop(child)
            reason = _CLOSED if self._is_closed else f"the process that parses schemas did not start: {error}"
            raise UnavailableError(reason) from None
        return child

    async def _ask(self, child: Helper, request: Any, timeout_ms: int) -> Any:
        if self._is_closed:
            raise UnavailableError(_CLOSED)
        loop = asyncio.get_running_loop()
        try:
            response = await loop.run_in_executor(self._threads, child.ask, Message(request), timeout_ms, MEMORY_BYTES)
        except BaseException:
            self._stop(child)
            raise
        return response.value

    def _failure(self, error: HelperError) -> Exception:
        if self._is_closed:
            return UnavailableError(_CLOSED)
        if error.is_late:
            return TooExpensiveError(f"the schema takes more than {self._timeout_ms} ms to parse or compare")
        if error.lacks_memory:
            return TooExpensiveError(f"the schema takes more than {MEMORY_BYTES >> 20} MiB to parse or compare")
        return UnavailableError(str(error))

    def _stop(self, child: Helper) -> None:
        child.interrupt()
        child.close()
        if (folder := self._folders.pop(child, None)) is not None:
            shutil.rmtree(folder, ignore_errors=True)
