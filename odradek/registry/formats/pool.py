"""Child processes that parse and compare schemas under limits on time and memory, so that none stalls the server."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
import socket
import subprocess
import tempfile
from contextlib import ExitStack
from typing import Any

from odradek.platform.helper_process import reap, start_helper
from odradek.platform.limited_process import MEMORY_BYTES, OUT_OF_MEMORY, REQUEST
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


class _Child:
    """One process, its socket and its temporary folder. Raises OSError."""

    def __init__(self) -> None:
        with ExitStack() as resources:
            self.folder = tempfile.mkdtemp(prefix="odradek-registry-")
            resources.callback(shutil.rmtree, self.folder, ignore_errors=True)
            self._socket, its = socket.socketpair()
            resources.enter_context(self._socket).setblocking(False)
            with its:
                self.process = start_helper("odradek.registry.formats.child", its.fileno(), subprocess.DEVNULL)
            self._resources = resources.pop_all()

    async def exchange(self, request: Any) -> Any:
        """Raises OSError if the process exits."""
        body = json.dumps(request).encode()
        await asyncio.get_running_loop().sock_sendall(self._socket, REQUEST.pack(len(body)) + body)
        (size,) = REQUEST.unpack(await self._receive(REQUEST.size))
        return json.loads(await self._receive(size))

    def stop(self) -> None:
        """Kill the process, and release its socket and folder."""
        self.process.kill()
        reap(self.process)
        self._resources.close()

    async def _receive(self, size: int) -> bytearray:
        data = bytearray()
        while len(data) < size:
            piece = await asyncio.get_running_loop().sock_recv(self._socket, size - len(data))
            if not piece:
                raise ConnectionResetError
            data += piece
        return data


class Pool:
    """The functions of `operations` for one event loop. A child starts only when a call finds no idle one.

    Calls raise InvalidSchemaError or UnavailableError. A call that is cancelled or takes longer than `timeout_ms` ends
    its child.
    """

    def __init__(self, size: int = 2, timeout_ms: int = 5_000) -> None:
        self._timeout_ms = timeout_ms
        self._slots = asyncio.Semaphore(size)
        self._children: set[_Child] = set()
        self._idle: list[_Child] = []
        self._is_closed = False

    @property
    def pids(self) -> list[int]:
        """The process ids of the children."""
        return [each.process.pid for each in self._children]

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
        while self._idle:
            self._stop(self._idle.pop())
        for child in self._children:  # the call that uses a child releases its socket
            child.process.kill()
            reap(child.process)

    async def _call(self, operation: str, sources: list[Source], *options: Any) -> Any:
        for each in sources:
            each.check_limits()
        try:
            async with asyncio.timeout(_WAIT_S):
                await self._slots.acquire()
        except TimeoutError:
            raise UnavailableError("the registry is busy with other schemas") from None
        try:
            error, result = await self._exchange(await self._child(), [operation, sources, options])
        finally:
            self._slots.release()
        if error is not None:
            raise _ERRORS[error](result)
        return result

    async def _child(self) -> _Child:
        if self._is_closed:
            raise UnavailableError(_CLOSED)
        while self._idle:
            child = self._idle.pop()
            if child.process.poll() is None:
                return child
            self._stop(child)
        try:
            with ExitStack() as on_failure:
                child = _Child()
                self._children.add(child)
                on_failure.callback(self._stop, child)
                async with asyncio.timeout(_WAIT_S):
                    await child.exchange([self._timeout_ms, child.folder])
                on_failure.pop_all()
        except OSError as error:
            reason = _CLOSED if self._is_closed else f"the process that parses schemas did not start: {error!r}"
            raise UnavailableError(reason) from None
        return child

    async def _exchange(self, child: _Child, request: Any) -> Any:
        try:
            async with asyncio.timeout(self._timeout_ms / 1000):
                response = await child.exchange(request)
        except OSError as error:
            # A child that has closed its socket is exiting, and its own status tells why.
            status = -signal.SIGALRM if isinstance(error, TimeoutError) else reap(child.process)
            self._stop(child)
            raise self._failure(status) from None
        except BaseException:
            self._stop(child)
            raise
        if self._is_closed:
            self._stop(child)
        else:
            self._idle.append(child)
        return response

    def _failure(self, status: int) -> Exception:
        if self._is_closed:
            return UnavailableError(_CLOSED)
        if status == -signal.SIGALRM:
            return TooExpensiveError(f"the schema takes more than {self._timeout_ms} ms to parse or compare")
        if status == OUT_OF_MEMORY:
            return TooExpensiveError(f"the schema takes more than {MEMORY_BYTES >> 20} MiB to parse or compare")
        return UnavailableError(f"the process that parses schemas exited with status {status}")

    def _stop(self, child: _Child) -> None:
        self._children.discard(child)
        child.stop()
