"""A change is made once, however often its page sends it, and the page learns whether its outcome is known."""

from __future__ import annotations

import threading
from collections import OrderedDict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from odradek.broker.console.question import Question, outcome_unknown
from odradek.broker.console.words import told
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import AuthenticationFailed

if TYPE_CHECKING:
    from odradek.broker.console.room import Reader
    from odradek.network.client.cluster_client import ClusterClient

MAX_REMEMBERED = 256
_MAX_ID = 64


@dataclass(slots=True)
class _Change:
    lock: threading.Lock = field(default_factory=threading.Lock)
    result: Any = None
    """Set once it has succeeded."""


class Once:
    """Remembers the results of the last changes by the random `change_id` that a page gives each. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._changes: OrderedDict[str, _Change] = OrderedDict()

    def only(self, make: Reader) -> Reader:
        """Wrap a change so that it is made once for each `change_id`.

        A repeated request waits for the earlier one, and gets its result. Only a failed change is made again.
        """

        def make_once(client: ClusterClient, question: Question) -> Any:
            change = self._find(question.text("change_id", "", _MAX_ID))
            with change.lock:
                if change.result is None:
                    change.result = _made(make, client, question)
                return change.result

        return make_once

    def _find(self, change_id: str) -> _Change:
        if not change_id:
            return _Change()
        with self._lock:
            change = self._changes.setdefault(change_id, _Change())
            if len(self._changes) > MAX_REMEMBERED:
                self._changes.popitem(last=False)
            return change


def _made(make: Reader, client: ClusterClient, question: Question) -> Any:
    try:
        return make(client, question)
    except AuthenticationFailed:
        raise
    except OSError as error:
        raise outcome_unknown(f"The cluster did not respond: {error}.") from None
    except ApiError as error:
        if error.code is ErrorCode.REQUEST_TIMED_OUT:
            raise outcome_unknown(told(error.code, error.message)) from None
        raise
