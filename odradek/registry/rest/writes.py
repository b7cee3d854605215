"""Carries out a write: here if this instance is the writer, else at the writer, which is replaced if it has gone."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from odradek.platform.chance import Chance
from odradek.registry.comparisons import StaleError
from odradek.registry.errors import Code, RestError
from odradek.registry.rest.calls import Call
from odradek.registry.rest.peers import Peers, Relayed
from odradek.registry.settings import Change
from odradek.registry.store import NotWriterError, Store

Prepare = Callable[[], Awaitable[Callable[[], Change]]]
"""Does the slow checks of a request, and returns its final step, which is pure."""

_BACKOFF_S = 0.5


class NotForMeError(RestError):
    """A forwarded request has reached an instance that is not the writer. Nothing was written."""

    def __init__(self) -> None:
        super().__init__(Code.NOT_READY, "This instance is not the writer")


class Writes:
    def __init__(self, store: Store, peers: Peers, chance: Chance) -> None:
        self._store = store
        self._peers = peers
        self._chance = chance
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def apply(self, call: Call, scope: str, decide: Callable[[], Change]) -> Any:
        """Carry out a write that needs no slow checks, as `run` does."""

        async def prepare() -> Callable[[], Change]:
            return decide

        return await self.run(call, scope, prepare)

    async def run(self, call: Call, scope: str, prepare: Prepare) -> Any:
        """The body of the response, or the writer's response. Repeats until the caller's time limit.

        Only a deletion is not repeated when its outcome is unknown, because a repetition would report an error.
        """
        store = self._store
        if call.forwarded_to not in (None, store.me.instance):
            raise NotForMeError
        while True:
            try:
                async with self._locks.setdefault(scope, asyncio.Lock()):
                    call.check_connected()
                    await store.catch_up()
                    decide = await prepare()
                    change = decide()
                    if not change.records:
                        return change.response
                    if not store.is_writer:
                        await store.settled()
                    if store.is_writer:
                        return await store.commit(partial(_if_connected, call, decide))
            except StaleError:
                continue
            except NotWriterError as error:
                _check_repeatable(call, error)
                await self._back_off()
                continue
            # A forwarded request never replaces the writer: its sender may have given up on it long ago.
            if call.forwarded_to is not None:
                raise NotForMeError
            if (relayed := await self._forward_or_claim(call)) is not None:
                return relayed

    async def _forward_or_claim(self, call: Call) -> Relayed | None:
        store = self._store
        writer = store.state.writer
        if writer is not None:
            try:
                relayed = await self._peers.forward(writer, call.method, call.target, call.headers(), call.raw_body)
            except NotWriterError as error:
                _check_repeatable(call, error)
                await store.catch_up()
            else:
                with contextlib.suppress(RestError):  # the write stands even if this instance cannot read it yet
                    await store.catch_up()
                return relayed
        try:
            await store.claim(writer)
        except NotWriterError:
            await self._back_off()
        return None

    async def _back_off(self) -> None:
        """Sleep for a random time, so that two instances do not keep fencing each other."""
        await asyncio.sleep(self._chance.random() * _BACKOFF_S)


def _if_connected(call: Call, decide: Callable[[], Change]) -> Change:
    call.check_connected()
    change = decide()
    if change.records and not change.is_repeated:
        call.written = change
    return change


def _check_repeatable(call: Call, error: NotWriterError) -> None:
    if error.may_be_written and call.method == "DELETE":
        raise RestError(Code.FORWARDING, "The writer failed during the deletion, which may have taken effect")
