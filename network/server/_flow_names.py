"""The released attributes of a connection whose state is now its `Flow`. The server itself uses none of them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.network.server import _flow, mute

if TYPE_CHECKING:
    from odradek.network.server.request import Request

_MUTING: Final = _flow.DEPTH | _flow.THROTTLED
_MUTE_STATES: Final = {
    0: mute.NOT_MUTED,
    _flow.DEPTH: mute.MUTED_AND_RESPONSE_PENDING,
    _flow.THROTTLED: mute.MUTED_AND_THROTTLED,
    _MUTING: mute.MUTED_AND_THROTTLED_AND_RESPONSE_PENDING,
}


class FlowNames:
    __slots__ = ()

    flow: _flow.Flow

    @property
    def mute_state(self) -> int:
        return _MUTE_STATES[self.flow.pauses & _MUTING]

    @mute_state.setter
    def mute_state(self, state: int) -> None:
        self.flow.unpause(_MUTING)
        self.flow.pause(next((pauses for pauses, each in _MUTE_STATES.items() if each == state), _flow.DEPTH))

    @property
    def hold(self) -> int:
        return self.flow.pauses & ~_MUTING

    @hold.setter
    def hold(self, reasons: int) -> None:
        self.flow.unpause(~_MUTING)
        self.flow.pause(reasons)

    @property
    def in_service(self) -> bool:
        return self.flow.in_service

    @in_service.setter
    def in_service(self, is_served: bool) -> None:
        self.flow.in_service = is_served

    @property
    def request(self) -> Request | None:
        return self.flow.owed[-1] if self.flow.owed else None

    @request.setter
    def request(self, request: Request | None) -> None:
        self.flow.owed = [] if request is None else [request]

    @property
    def unsent(self) -> list[Request]:
        return self.flow.unsent

    @unsent.setter
    def unsent(self, requests: list[Request]) -> None:
        self.flow.unsent = requests
