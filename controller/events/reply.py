"""The end of a request to the controller, which may come in a later event than its beginning."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Generic, TypeVar

from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.network.protocol.errors import ApiError, ErrorCode

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Reply(Generic[T]):
    """The work of a request, with the callbacks that end it.

    Exactly one of `answer` and `refuse` is called. A request in a znode needs neither.
    """

    work: Callable[[], T]
    answer: Callable[[T], object] = lambda result: None
    refuse: Callable[[ErrorCode], object] = lambda code: None
    when_moved: ErrorCode = ErrorCode.NOT_CONTROLLER

    def send(self) -> None:
        """Answer with what `work` returns or raises. What the event thread has to know of is raised again."""
        try:
            result = self.work()
        except (ControllerMovedError, SessionExpiredError):
            self.abandon()
            raise
        except ApiError as error:
            self.refuse(error.code)
            return
        except Exception:
            self.refuse(ErrorCode.UNKNOWN_SERVER_ERROR)
            raise
        self.answer(result)

    def send_unless(self, is_postponed: Callable[[], object]) -> None:
        """Send the reply now, unless `is_postponed` takes it over. Its errors count as those of the request."""
        first: Reply[Any] = self
        replace(first, work=is_postponed, answer=lambda is_taken: None if is_taken else self.send()).send()

    def abandon(self) -> None:
        """Refuse the request with `when_moved`, because the controller has lost its term."""
        self.refuse(self.when_moved)
