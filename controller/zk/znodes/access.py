"""Common ground of all typed ZooKeeper operations: single requests, recursive create and delete, fencing."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from typing import Self, TypeVar

from odradek.controller.zk.ops import (
    Check,
    Code,
    Create,
    Delete,
    Exists,
    GetChildren,
    GetData,
    Multi,
    Request,
    Response,
    SetData,
    Stat,
    Sync,
    WriteOp,
)
from odradek.controller.zk.read_ahead import ReadAhead
from odradek.controller.zk.session import Session, SessionExpiredError, SessionHandler, ZkError
from odradek.controller.zk.znodes.paths import CONTROLLER_EPOCH, can_hold

# Expected version that turns fencing off.
UNFENCED = -1

# Of a conditional write. Each failed attempt means that another writer has succeeded.
MAX_ATTEMPTS = 1_000

# A group of writes travels as one multi; both bounds keep it far below jute.maxbuffer of a default server.
_MAX_GROUP_OPS = 200
_MAX_GROUP_BYTES = 256 * 1024

_Write = Create | Delete | SetData | Multi
_Key = TypeVar("_Key")


class ControllerMovedError(Exception):
    """Another broker is controller now: nothing that this controller still wants to write may happen.

    On the wire this is STALE_CONTROLLER_EPOCH.
    """


class ZnodeAccess:
    """Requests over a `Session`, with the error rules that all of Kafka's znodes share."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self._ahead: ReadAhead | None = None

    @property
    def _requests(self) -> Session | ReadAhead:
        return self._ahead or self.session

    def reading_ahead(self, paths: Iterable[str]) -> Self:
        """A client for one portion of work, which reads these znodes together and nothing twice. See `ReadAhead`."""
        client = copy(self)
        client._ahead = ReadAhead(self.session, (each for each in paths if can_hold(each[1:])))  # noqa: SLF001
        return client

    def sync(self) -> None:
        """Wait until later reads see every write that any client had completed before this call."""
        self._checked(Sync())

    def read(self, path: str) -> tuple[bytes | None, Stat] | None:
        """Data and stat, or None if the znode does not exist. Arms the watch if a data handler is registered."""
        return self.read_all([path])[0]

    def read_all(self, paths: Sequence[str]) -> list[tuple[bytes | None, Stat] | None]:
        """`read` for many paths, pipelined."""
        found: list[tuple[bytes | None, Stat] | None] = []
        for path, response in zip(paths, self._requests.submit([GetData(path) for path in paths]), strict=True):
            if response.code is Code.NO_NODE:
                found.append(None)
            else:
                stat = expect(response, path).stat
                assert stat is not None
                found.append((response.data, stat))
        return found

    def exists(self, path: str) -> bool:
        """Whether the znode exists; arms the watch, also on a missing one, if a data handler is registered."""
        return self._checked(Exists(path), Code.NO_NODE).ok

    def children(self, path: str, watch: bool = True) -> list[str]:
        """Names of the children, empty if the znode does not exist. Arms the watch if a child handler is registered."""
        return list(self._checked(GetChildren(path, watch), Code.NO_NODE).children)

    def create_recursive(self, path: str, data: bytes | None = None, *, fail_if_exists: bool = True) -> None:
        """Create a persistent znode and its missing parents (null data).

        Raises `ZkError` with `NODE_EXISTS` only if `fail_if_exists`.
        """
        response = self._create_with_parents(Create(path, data))
        if response.code is not Code.NODE_EXISTS or fail_if_exists:
            expect(response, path)

    def update(self, path: str, change: Callable[[bytes | None], bytes | None], fence: int = UNFENCED) -> int:
        """Replace a znode's data by what `change` makes of it, and start over if it has changed meanwhile.

        Nothing is written if `change` returns the same data. Returns the znode's version. Raises `ZkError` with
        `NO_NODE`. `change` is not applied twice for a lost answer, unless another write has followed already.
        """
        self.sync()
        sent: list[bytes | None] = []
        for _ in range(MAX_ATTEMPTS):
            found = self.read(path)
            if found is None:
                raise ZkError(Code.NO_NODE, path)
            data, stat = found
            if data in sent or (wanted := change(data)) == data:
                return stat.version
            sent = [wanted]
            if self._checked_write(SetData(path, wanted, stat.version), fence, Code.BAD_VERSION).ok:
                return stat.version + 1
        raise ZkError(Code.BAD_VERSION, path)

    def delete_recursive(self, path: str, fence: int = UNFENCED) -> bool:
        """Delete a znode and everything below it, children first; each delete is its own request.

        Returns whether it existed. A tree that someone else deletes at the same time is no error.
        """
        response = self._checked(GetChildren(path, watch=False), Code.NO_NODE)
        for child in response.children:
            self.delete_recursive(f"{path}/{child}", fence)
        return response.ok and self._checked_write(Delete(path), fence, Code.NO_NODE).ok

    def create_sequential(self, path_prefix: str, data: bytes) -> str:
        """Create a persistent sequential znode and its missing parents; returns its full path."""
        return expect(self._create_with_parents(Create(path_prefix, data, sequential=True)), path_prefix).path

    def fenced(self, requests: Sequence[_Write], fence: int) -> list[Response]:
        """Make each write only if `/controller_epoch` still has version `fence`; answers in order.

        Raises `ControllerMovedError` as soon as the fence fails. Writes are independent of each other: neighbours
        share a transaction to save round trips and commits, and when one of them fails the group is repeated one by
        one so that each gets its own answer. A `Multi` is one write, of which only the code is returned.
        """
        if fence == UNFENCED:
            return self._requests.submit(requests)
        if fence < 0:
            raise ValueError(f"invalid controller epoch znode version: {fence}")
        return self._fenced_groups(list(_grouped(requests)), fence)

    def write_together(
        self,
        writes: Mapping[_Key, Multi],
        alone: Callable[[_Key], object],
        guards: Callable[[], Sequence[Check]] = tuple,
    ) -> dict[_Key, Exception]:
        """Make independent writes in shared transactions, and return the error of each that has failed.

        A write that would be the only one, or that makes its transaction fail, is left to `alone`, and so are all
        after a second failure. `alone` has to recognize a write that was made although its answer was lost. Each
        transaction begins with the `guards`.
        """
        errors: dict[_Key, Exception] = {}
        keys = iter(writes)
        for group in _grouped(list(writes.values())):
            left = {next(keys): write for write in group}
            for is_last in (False, False, True):
                try:
                    failed = list(left) if is_last or len(left) < 2 else self._try_together(left, guards())
                except SessionExpiredError as error:
                    errors.update(dict.fromkeys(left, error))
                    break
                except Exception:  # such as the size of the whole, so each write has to find its own result
                    failed = list(left)
                if not failed:
                    break
                for key in failed:
                    del left[key]
                    try:
                        alone(key)
                    except Exception as error:
                        errors[key] = error
        return errors

    def _try_together(self, writes: Mapping[_Key, _Write], guards: Sequence[Check]) -> list[_Key]:
        """Send one transaction. If it fails, return the write that is the cause, or all writes if none is."""
        response = self._one(Multi((*guards, *(op for each in writes.values() for op in _operations(each)))))
        if response.ok:
            return []
        owners = [key for key, write in writes.items() for _ in _operations(write)]
        results = zip(owners, response.results[len(guards) :], strict=False)
        return [key for key, each in results if each.code is response.code][:1] or list(writes)

    def register_session_handler(self, handler: SessionHandler) -> None:
        self.session.register_session_handler(handler)

    def close(self) -> None:
        self.session.close()

    def _fenced_groups(self, groups: Sequence[Sequence[_Write]], fence: int) -> list[Response]:
        multis = self._requests.submit([_with_fence(group, fence) for group in groups])
        answers: list[Response] = []
        for group, multi in zip(groups, multis, strict=True):
            _check_fence(multi)
            if multi.ok:
                answers.extend(_answers(group, multi))
            elif len(group) == 1:
                answers.append(Response(multi.code))
            else:
                answers.extend(self._fenced_groups([[request] for request in group], fence))
        return answers

    def _create_with_parents(self, request: Create) -> Response:
        response = self._one(request)
        if response.code is not Code.NO_NODE:
            return response
        if parent := request.path.rpartition("/")[0]:
            self.create_recursive(parent, None, fail_if_exists=False)
        return self._one(request)

    def _checked(self, request: Create | Delete | SetData | Exists | GetChildren | Sync, *handled: Code) -> Response:
        """The answer, if it is a success or one of the errors that the caller handles; else `ZkError`."""
        response = self._one(request)
        return response if response.code in handled else expect(response, request.path)

    def _checked_write(self, request: Create | Delete | SetData, fence: int, *handled: Code) -> Response:
        """Make one fenced write, and return its response. An error other than those `handled` raises `ZkError`."""
        (response,) = self.fenced([request], fence)
        return response if response.code in handled else expect(response, request.path)

    def _one(self, request: Request) -> Response:
        return self._requests.submit([request])[0]


def expect(response: Response, path: str) -> Response:
    """`response` if it is a success, else `ZkError` with its code."""
    if not response.ok:
        raise ZkError(response.code, path)
    return response


def _check_fence(multi: Response) -> None:
    if not multi.results:
        if multi.ok:
            return
        raise ZkError(multi.code, CONTROLLER_EPOCH)
    check = multi.results[0]
    if check.code is Code.BAD_VERSION:
        raise ControllerMovedError(
            "the controller epoch in ZooKeeper has changed; this broker is no longer the controller"
        )
    if not check.ok:
        raise ZkError(check.code, CONTROLLER_EPOCH)


def _operations(request: _Write) -> tuple[WriteOp, ...]:
    return request.ops if isinstance(request, Multi) else (request,)


def _with_fence(requests: Sequence[_Write], fence: int) -> Multi:
    return Multi((Check(CONTROLLER_EPOCH, fence), *(op for request in requests for op in _operations(request))))


def _answers(requests: Sequence[_Write], multi: Response) -> Iterable[Response]:
    at = 1
    for request in requests:
        yield multi.results[at]
        at += len(_operations(request))


def _grouped(requests: Sequence[_Write]) -> Iterable[list[_Write]]:
    group: list[_Write] = []
    size = 0
    for request in requests:
        cost = sum(len(op.path) + len(getattr(op, "data", None) or b"") for op in _operations(request))
        if group and (len(group) == _MAX_GROUP_OPS or size + cost > _MAX_GROUP_BYTES):
            yield group
            group, size = [], 0
        group.append(request)
        size += cost
    if group:
        yield group
