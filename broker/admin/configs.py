"""Changing dynamic configs of topics and brokers: the checks, then the znode and its notification.

A resource's overrides are always replaced as a whole; an incremental change reads them, changes them and writes them
unless another writer has come between.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from odradek.broker.config.dynamic.checks import Trials, validate_default, validate_own
from odradek.broker.config.group_config import group_warnings, validate_group_overrides
from odradek.broker.config.kafka4 import NEEDS_KAFKA4, never
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.client_metrics import check_value_types, without_empty_match
from odradek.broker.config.keys.definition import ConfigError, ConfigType, ForbiddenConfigError
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.broker.config.tiering import is_tiered, refuse_internal
from odradek.broker.config.topic_config import validate_topic_overrides
from odradek.broker.coordinators.groups.consumer.config import is_enabled
from odradek.broker.monitoring.telemetry.subscriptions import MatchError, Subscription
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.configs import ANY_VERSION, ConfigConflictError, without_conflict
from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.config.dynamic.stored_passwords import StoredPasswords
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.controller.topics.admin import AdminZkClient
    from odradek.controller.zk.client import ZkClient

logger = logging.getLogger("broker.admin.configs")

SET, DELETE, APPEND, SUBTRACT = 0, 1, 2, 3
TOPIC_RESOURCE, BROKER_RESOURCE, LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE = 2, 4, 8, 16
GROUP_RESOURCE = 32
DEFAULT_BROKER = "<default>"
NO_GROUP_CONFIGS = f"Group configs need {NEEDS_KAFKA4}"


class Operation(NamedTuple):
    name: str
    kind: int
    value: str | None


class ConfigAdmin:
    """Reads, validates and writes dynamic configs.

    Its methods wait for ZooKeeper, so call them from a handler thread. All raise `ApiError`.
    """

    def __init__(
        self,
        config: KafkaConfig,
        passwords: StoredPasswords,
        zk: ZkClient,
        admin: AdminZkClient,
        trials: Trials,
        has_kafka4: Callable[[], bool] = never,
        has_tiering: Callable[[], bool] = never,
    ) -> None:
        self._has_tiering = has_tiering
        self._has_kafka4 = has_kafka4
        self._config = config
        self._trials = trials
        self._passwords = passwords
        self._zk = zk
        self._admin = admin
        self._unwritten: dict[str, tuple[Mapping[str, str], int]] | None = None

    def for_topics(self, topics: Collection[str], *, will_write: bool) -> ConfigAdmin:
        """An admin for one portion of a request. It reads these topics together, and writes them only in `flush`."""
        kinds = [paths.topic_config, paths.topic, paths.delete_topic] if will_write else [paths.topic_config]
        admin = copy(self)
        reader = self._zk.reading_ahead(path_of(each) for path_of in kinds for each in topics)
        admin._zk, admin._unwritten = reader, {}  # noqa: SLF001
        return admin

    def flush(self) -> dict[str, Exception]:
        """Write the topics' configs that `for_topics` has kept back. Returns the errors, such as conflicts."""
        unwritten, errors = self._unwritten or {}, dict[str, Exception]()
        if len(unwritten) > 1:  # a version does not show that a topic was created again during the others' checks
            znodes = list(map(paths.topic_config, unwritten))
            before, now = (zk.read_all(znodes) for zk in (self._zk, self._zk.reading_ahead(())))
            readings = zip(unwritten, before, now, strict=True)
            errors = {topic: ConfigConflictError(topic) for topic, first, second in readings if first != second}
        return errors | self._admin.change_topic_configs({it: unwritten[it] for it in unwritten if it not in errors})

    def stored(self, resource_type: int, name: str) -> dict[str, str]:
        """The overrides that ZooKeeper has for a resource that is no logger, passwords in clear.

        Raises INVALID_CONFIG for a topic by a name that no path can hold, as Kafka does.
        """
        return self._versioned(resource_type, name)[0]

    def _versioned(self, resource_type: int, name: str) -> tuple[dict[str, str], int]:
        if resource_type == TOPIC_RESOURCE and name and not paths.can_hold(name):
            raise ApiError(ErrorCode.INVALID_CONFIG, _invalid(name, f"ZooKeeper takes no path that ends in {name!r}"))
        found, version = self._zk.versioned_config(self.entity_path(resource_type, name))
        return self._passwords.readable(found) if resource_type == BROKER_RESOURCE and name else found, version

    def alter(self, resource_type: int, name: str, operations: Sequence[Operation], *, validate_only: bool) -> bool:
        """Apply incremental operations to a resource that is no logger. Returns whether they change its overrides."""
        write: Callable[..., None]
        if resource_type in _NO_NAME:
            _check_name(resource_type, name)
            write = self.write_group if resource_type == GROUP_RESOURCE else self.write_client_metrics
            change = partial(_apply_plain, operations=operations)
        else:
            is_topic = resource_type == TOPIC_RESOURCE
            write = self.write_topic if is_topic else self.write_broker
            change = partial(self.apply, operations=operations, keys=TOPIC_KEYS if is_topic else BROKER_KEYS)

        def attempt() -> bool:
            stored, version = self._versioned(resource_type, name)
            write(name, wanted := change(stored), validate_only=validate_only, version=version)
            return wanted != stored

        return without_conflict(attempt)

    def entity_path(self, resource_type: int, name: str) -> str:
        """Return the entity path of a config resource.

        Raises INVALID_REQUEST for a broker resource whose name is neither this broker's id nor empty.
        """
        if resource_type == TOPIC_RESOURCE:
            return f"topics/{name}"
        if resource_type == GROUP_RESOURCE:
            return paths.group_config(name)
        if resource_type == CLIENT_METRICS_RESOURCE:
            return paths.client_metrics_config(name)
        if name == "":
            return f"brokers/{DEFAULT_BROKER}"
        self.check_own_broker(name, "Node", f"Unexpected broker id, expected {self._config.broker_id}, but received")
        return f"brokers/{name}"

    def check_own_broker(self, name: str, what: str, otherwise: str) -> None:
        """Raise INVALID_REQUEST unless `name` is this broker's id.

        The message begins with `what` if the name is no number, and with `otherwise` if it is another broker's.
        """
        try:
            broker_id = int(name)
        except ValueError:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{what} id must be an integer, but it is: {name}") from None
        if broker_id != self._config.broker_id:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"{otherwise} {name}")

    def apply(
        self, base: Mapping[str, str], operations: Sequence[Operation], keys: Mapping[str, object]
    ) -> dict[str, str]:
        """The overrides that result from incremental operations."""
        result = dict(base)
        table = TOPIC_KEYS if keys is TOPIC_KEYS else BROKER_KEYS
        for operation in operations:
            name, value = operation.name, operation.value
            if operation.kind == SET:
                assert value is not None
                result[name] = value
            elif operation.kind == DELETE:
                result.pop(name, None)
            else:
                key = table.get(name)
                if key is None:
                    raise ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
                if key.type is not ConfigType.LIST:
                    what = "append" if operation.kind == APPEND else "subtract"
                    raise ApiError(
                        ErrorCode.INVALID_CONFIG, f"Config value {what} is not allowed for config key: {name}"
                    )
                # Blanks around items count, as in Kafka: lists are compared as they are stored.
                current, given = _items(result.get(name, key.default) or ""), _items(value or "") or [""]
                if operation.kind == APPEND:
                    current = [*current, *(item for item in given if item not in current)]
                else:
                    for item in given:
                        if item in current:
                            current.remove(item)
                result[name] = ",".join(current)
        return result

    @property
    def serves_groups(self) -> bool:
        """Whether groups have configs: in ZooKeeper mode Kafka does not know them."""
        return is_enabled(self._config) or self._has_kafka4()

    @property
    def serves_client_metrics(self) -> bool:
        """Whether there are subscriptions to client metrics: in ZooKeeper mode Kafka does not know them."""
        return self._has_kafka4() or self._config.get_bool("odradek.client.telemetry.enable")

    def write_group(
        self, group: str, overrides: Mapping[str, str], *, validate_only: bool, version: int = ANY_VERSION
    ) -> None:
        """Validate and store a group's overrides. The group need not exist."""
        _check_name(GROUP_RESOURCE, group)
        try:
            validate_group_overrides(overrides, self._config, has_kafka4=self._has_kafka4())
        except ConfigError as error:
            raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from None
        if not validate_only:
            self._admin.change_configs(paths.group_config(group), overrides, version)
            for line in group_warnings(overrides):
                logger.warning("group %r: %s", group, line)

    def write_client_metrics(
        self, name: str, overrides: Mapping[str, str], *, validate_only: bool, version: int = ANY_VERSION
    ) -> None:
        """Validate and store a subscription to client metrics. Empty overrides remove it."""
        _check_name(CLIENT_METRICS_RESOURCE, name)
        checked = overrides
        if self._has_kafka4():
            checked = without_empty_match(overrides)
            try:
                check_value_types(overrides)
            except ConfigError as error:
                raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from None
        try:
            Subscription.of(checked)
        except MatchError as error:
            raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from None
        except ConfigError as error:
            raise ApiError(ErrorCode.INVALID_REQUEST, str(error)) from None
        if not validate_only:
            self._admin.change_configs(paths.client_metrics_config(name), overrides, version)

    def write_topic(
        self, topic: str, overrides: Mapping[str, str], *, validate_only: bool, version: int = ANY_VERSION
    ) -> None:
        if not topic:
            raise ApiError(ErrorCode.INVALID_REQUEST, "Default topic resources are not allowed.")
        if not paths.can_hold(topic) or not self._zk.topic_exists(topic):
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{topic}' does not exist.")
        if self._has_kafka4() and self._zk.topic_marked_for_deletion(topic):
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{topic}' is queued for deletion.")
        has_tiering = self._has_tiering()
        was_tiered = has_tiering and is_tiered(self.stored(TOPIC_RESOURCE, topic))
        try:
            validate_topic_overrides(
                overrides, self._config, has_kafka4=self._has_kafka4(), has_tiering=has_tiering, was_tiered=was_tiered
            )
            refuse_internal(topic, overrides)
        except ForbiddenConfigError as error:
            raise ApiError(ErrorCode.INVALID_CONFIG, str(error)) from None
        except ConfigError as error:
            raise ApiError(ErrorCode.INVALID_CONFIG, _invalid(topic, error)) from None
        if validate_only:
            return
        if self._unwritten is None:
            self._admin.change_configs(f"topics/{topic}", overrides, version)
        else:
            self._unwritten[topic] = overrides, version

    def write_broker(
        self, name: str, overrides: Mapping[str, str], *, validate_only: bool, version: int = ANY_VERSION
    ) -> None:
        path = self.entity_path(BROKER_RESOURCE, name)
        if self._has_kafka4() and overrides.get("cordoned.log.dirs"):
            raise ApiError(
                ErrorCode.INVALID_REQUEST, "cordoned.log.dirs is not supported: every log directory takes new replicas"
            )
        try:
            if name:
                validate_own(self.stored(BROKER_RESOURCE, name), overrides, self._config, self._trials)
            else:
                validate_default(overrides, self._config)
            stored = {} if validate_only else self._passwords.encoded(overrides, per_broker=bool(name))
        except ConfigError as error:
            raise ApiError(ErrorCode.INVALID_REQUEST, str(error)) from None
        if not validate_only:
            self._admin.change_configs(path, stored, version)


def _apply_plain(base: Mapping[str, str], operations: Sequence[Operation]) -> dict[str, str]:
    result = dict(base)
    for name, kind, value in operations:
        if kind in (APPEND, SUBTRACT):
            what = "APPEND" if kind == APPEND else "SUBTRACT"
            raise ApiError(ErrorCode.INVALID_CONFIG, f"Can't {what} to key {name} because its type is not LIST.")
        if kind == DELETE:
            result.pop(name, None)
        else:
            result[name] = value or ""
    return result


def _invalid(topic: str, problem: object) -> str:
    return f"Invalid config value for resource ConfigResource(type=TOPIC, name='{topic}'): {problem}"


def _items(text: str) -> list[str]:
    """Split a list at its commas, dropping empty items at the end."""
    items = text.split(",")
    while items and not items[-1]:
        items.pop()
    return items


_NO_NAME = {
    GROUP_RESOURCE: "Default group resources are not allowed.",
    CLIENT_METRICS_RESOURCE: "Subscription name can't be empty",
}


def _check_name(resource_type: int, name: str) -> None:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, _NO_NAME[resource_type])
