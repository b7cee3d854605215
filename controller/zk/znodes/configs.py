"""Dynamic configs: reading and writing `/config/<type>/<name>`, and the change notifications."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import TypeVar

from odradek.controller.zk.ops import Check, Code, Create, Delete, Multi, Response, SetData, WriteOp
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import MAX_ATTEMPTS, ControllerMovedError
from odradek.controller.zk.znodes.controllership import ControllerZnodes
from odradek.controller.zk.znodes.payloads import (
    decode_config,
    encode_config,
    encode_config_change,
)

ANY_VERSION = -1
_NO_ZNODE = -2
_CONFLICTS = (Code.NO_NODE, Code.NODE_EXISTS, Code.BAD_VERSION)

# Entities that are nothing but their configs.
_REMOVABLE = (
    paths.USER_CONFIG, paths.CLIENT_CONFIG, paths.IP_CONFIG, paths.GROUP_CONFIG, paths.CLIENT_METRICS_CONFIG
)  # fmt: skip

_T = TypeVar("_T")


class ConfigConflictError(ZkError):
    """Another writer changed the configs after they were read. Nothing was written."""

    def __init__(self, path: str) -> None:
        super().__init__(Code.BAD_VERSION, path, f"{path} was changed by another writer")


def without_conflict(attempt: Callable[[], _T]) -> _T:
    """Repeat a read, change and conditional write of configs until no other writer comes between."""
    for _ in range(MAX_ATTEMPTS - 1):
        with suppress(ConfigConflictError):
            return attempt()
    return attempt()


def config_notification(entity_path: str) -> tuple[str, bytes]:
    """The prefix and the data of the sequential znode that tells all brokers to read an entity's config again."""
    changes = paths.config_changes(entity_path.partition("/")[0])
    return f"{changes}/{paths.CONFIG_CHANGE_PREFIX}", encode_config_change(entity_path)


class ConfigZnodes(ControllerZnodes):
    """Typed access to `/config`. An entity path is like `topics/t`, `brokers/1`, `users/alice/clients/app`.

    Configs decide what is deleted, so every read of them is current, also on a server that lags.
    """

    def config(self, entity_path: str) -> dict[str, str]:
        """All overrides of an entity; empty if it has none."""
        return self.versioned_config(entity_path)[0]

    def versioned_config(self, entity_path: str) -> tuple[dict[str, str], int]:
        """Return all overrides of an entity, with the znode version for `change_config`."""
        self.sync()
        found = self.read(paths.config_entity(entity_path))
        return ({}, _NO_ZNODE) if found is None else (decode_config(found[0]), found[1].version)

    def topic_config(self, topic: str) -> dict[str, str]:
        return self.config(f"{paths.TOPIC_CONFIG}/{topic}")

    def topic_configs(self, topics: Sequence[str]) -> dict[str, dict[str, str]]:
        """The overrides of many topics, pipelined; empty for topics without."""
        self.sync()
        found = self.read_all([paths.topic_config(topic) for topic in topics])
        return {
            topic: {} if item is None else decode_config(item[0]) for topic, item in zip(topics, found, strict=True)
        }

    def config_entities(self, entity_type: str) -> list[str]:
        """Names (as in the path) of the entities of a type that have a config znode."""
        return sorted(self.children(paths.config_entity(entity_type), watch=False))

    def set_config(self, entity_path: str, config: Mapping[str, str], *, needs_controller: bool = True) -> None:
        """Replace all overrides of an entity.

        Refused with `ControllerMovedError` while there is no ZooKeeper controller: nobody may write configs behind
        the back of a KRaft controller that takes the cluster over. Concurrent writers: the last one wins.
        Without `needs_controller` only a KRaft controller refuses it, so that a new cluster can be given its users.
        """
        self._write(paths.config_entity(entity_path), encode_config(config), ANY_VERSION, (), needs_controller)

    def change_config(
        self, entity_path: str, config: Mapping[str, str], version: int = ANY_VERSION, *, needs_controller: bool = True
    ) -> None:
        """Replace an entity's overrides and notify all brokers in one transaction, if the znode still has `version`.

        An entity that is nothing but its config is removed with its last override. Raises `ConfigConflictError`, and
        `ZkError` with `NO_NODE` for a topic that does not exist.
        """
        data = encode_config(config) if config or entity_path.partition("/")[0] not in _REMOVABLE else None
        also = _announcement(entity_path)
        self._write(paths.config_entity(entity_path), data, version, also, needs_controller)
        if data is None and entity_path.count("/") == 3:
            self._remove_empty_user(entity_path.rsplit("/", 2)[0])

    def change_topic_configs(self, changes: Mapping[str, tuple[Mapping[str, str], int]]) -> dict[str, Exception]:
        """`change_config` for many topics, given the overrides and the version of each. Returns the errors."""

        def write_of(topic: str, config: Mapping[str, str], version: int) -> Multi:
            path, data = paths.topic_config(topic), encode_config(config)
            own = Create(path, data) if version == _NO_ZNODE else SetData(path, data, version)
            return Multi((own, *_announcement(f"{paths.TOPIC_CONFIG}/{topic}")))

        return self.write_together(
            {topic: write_of(topic, *change) for topic, change in changes.items()},
            lambda topic: self.change_config(f"{paths.TOPIC_CONFIG}/{topic}", *changes[topic]),
            lambda: [self._controller_guard()],
        )

    def create_with_configs(
        self, topics: Mapping[str, tuple[Sequence[Create], Mapping[str, str]]]
    ) -> dict[str, Exception]:
        """For each topic, create its znodes and replace its overrides, or do neither. Returns the errors.

        The error is a `ZkError` with `NODE_EXISTS` even if the answer was lost.
        """
        configs = {name: Create(paths.topic_config(name), encode_config(each)) for name, (_, each) in topics.items()}

        def alone(name: str) -> None:
            self._write(configs[name].path, configs[name].data, ANY_VERSION, topics[name][0], True, exists=False)

        writes = {name: Multi((configs[name], *znodes)) for name, (znodes, _) in topics.items()}
        return self.write_together(writes, alone, lambda: [self._controller_guard()])

    def _write(
        self,
        path: str,
        data: bytes | None,
        version: int,
        also: Sequence[WriteOp],
        needs_controller: bool,
        *,
        exists: bool = True,
    ) -> None:
        """Write or, without `data`, remove a config znode, in one transaction with `also`. `exists` is a guess."""
        exists = exists and version != _NO_ZNODE
        for _ in range(MAX_ATTEMPTS):
            is_guarded = needs_controller or self.controller_with_version() is not None
            guards = [self._controller_guard()] if is_guarded else []
            own: list[WriteOp] = [] if data is None else [Create(path, data)]
            if exists:
                own = [Delete(path, version) if data is None else SetData(path, data, version)]
            ops = (*guards, *own, *also)
            response = self._one(Multi(ops))
            if response.ok:
                return
            code, failed = response.code, _failed(ops, response)
            if failed in guards and code in _CONFLICTS:
                continue  # the next guard is that of the new controller, or is refused
            if isinstance(failed, Create) and code is Code.NO_NODE:
                self.create_recursive(failed.path.rpartition("/")[0], fail_if_exists=False)
            elif failed in own and code is Code.NOT_EMPTY:
                data = encode_config({})  # a user with quotas for its clients
            elif failed not in own or code not in _CONFLICTS:
                raise ZkError(code, path if failed is None else failed.path)
            elif version == ANY_VERSION:
                exists = not exists
            elif (self.read(path) or [None])[0] == data:
                return  # by this very write, whose answer was lost
            else:
                break
        raise ConfigConflictError(path)

    def _remove_empty_user(self, user: str) -> None:
        """Delete a user's znodes if it has neither overrides nor clients.

        ZooKeeper refuses each of these deletions if the znode has got a child or an override meanwhile.
        """
        if self._one(Delete(paths.config_entity(f"{user}/{paths.CLIENT_CONFIG}"))).code is not Code.NOT_EMPTY:
            config, version = self.versioned_config(user)
            if not config and version != _NO_ZNODE:
                self._one(Delete(paths.config_entity(user), version))

    def delete_config(self, entity_path: str) -> None:
        """Remove the config znode of an entity and what is below it."""
        self.delete_recursive(paths.config_entity(entity_path))

    def _controller_guard(self) -> Check:
        found = self.controller_with_version()
        if found is None:
            raise ControllerMovedError("there is no controller: configs cannot be written now")
        controller, version = found
        if controller.kraft_epoch > 0:
            raise ControllerMovedError("a KRaft controller owns this cluster: configs cannot be written directly")
        return Check(paths.CONTROLLER, version)


def _announcement(entity_path: str) -> list[WriteOp]:
    """The rest of the transaction that changes an entity's configs. A topic must still exist."""
    entity_type, _, name = entity_path.partition("/")
    checks = [Check(paths.topic(name), ANY_VERSION)] if entity_type == paths.TOPIC_CONFIG else []
    return [*checks, Create(*config_notification(entity_path), sequential=True)]


def _failed(ops: Sequence[WriteOp], response: Response) -> WriteOp | None:
    return next((op for op, result in zip(ops, response.results, strict=False) if not result.ok), None)


class ConfigEdit:
    """Reads configs and writes them back, unless they have changed since: that raises `ConfigConflictError`.

    `write` takes the arguments of `change_config`. For one thread.
    """

    def __init__(self, zk: ConfigZnodes, write: Callable[[str, Mapping[str, str], int], None]) -> None:
        self._zk = zk
        self._write = write
        self._versions: dict[str, int] = {}

    def config(self, entity_path: str) -> dict[str, str]:
        config, self._versions[entity_path] = self._zk.versioned_config(entity_path)
        return config

    def change_configs(self, entity_path: str, config: Mapping[str, str]) -> None:
        self._write(entity_path, config, self._versions.pop(entity_path))
