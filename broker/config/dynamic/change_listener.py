"""Applies dynamic configs as they change in ZooKeeper."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from odradek.broker.config.dynamic.stored_passwords import StoredPasswords
from odradek.broker.config.dynamic.stored_refusal import check_stored
from odradek.broker.config.honoured import warnings
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.controller.zk.change_listener import ChangeListener
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_config, decode_config_change
from odradek.platform.traced_lock import TracedLock

if TYPE_CHECKING:
    from odradek.controller.zk.client import ZkClient
    from odradek.timer.clock import Clock
    from odradek.timer.worker import Workers

logger = logging.getLogger("broker.config.dynamic.change_listener")

_INVALID = "dynamic broker configs in ZooKeeper are invalid and are ignored: %s"

EntityHandler = Callable[[str, Mapping[str, str]], None]
"""(entity name as in the path, all its overrides)"""


class ConfigListener:
    """Reads the entity that a notification names and hands its full set of overrides to the handler of its type.

    Types: `topics`, `brokers`, `clients`, `users`, `ips`, and, each below a znode of its own, `groups` and
    `client-metrics`; a type without a handler is skipped.
    """

    def __init__(
        self,
        zk: ZkClient,
        handlers: Mapping[str, EntityHandler],
        clock: Clock,
        changes: str = paths.CONFIG_CHANGES,
        workers: Workers | None = None,
        on_topics: Callable[[Sequence[str]], object] = lambda topics: None,
    ) -> None:
        """Create the listener.

        `on_topics` gets the topics whose configs have been applied, to read what else their notifications mean.
        """
        self._zk = zk
        self._on_topics = on_topics
        self._handlers = handlers
        self._listener = ChangeListener(
            zk, changes, paths.CONFIG_CHANGE_PREFIX, self._on_change, clock, workers, self._reload, self._on_changes
        )
        self.catch_up = self._listener.catch_up
        self._applying = TracedLock()
        self._set: set[str] = set()
        """Entities with overrides, topics left out."""

    def start(self) -> None:
        """Listen first, then load what is there, so that nothing is missed in between."""
        self._listener.start()
        self._apply_topics()
        for entity_path in self._entities():
            self._apply(entity_path)

    def _apply_topics(self) -> None:
        if paths.TOPIC_CONFIG not in self._handlers:
            return
        with self._applying:
            self._zk.sync()
            topics = self._zk.config_entities(paths.TOPIC_CONFIG)
            found = self._zk.read_all([paths.config_entity(f"{paths.TOPIC_CONFIG}/{topic}") for topic in topics])
            for topic, item in zip(topics, found, strict=True):
                try:
                    if item is not None:
                        self._handlers[paths.TOPIC_CONFIG](topic, decode_config(item[0]))
                except Exception:
                    logger.exception("Could not apply the configs of topic %s", topic)
            self._on_topics(topics)

    def _entities(self) -> Iterator[str]:
        """The paths of all entities that have configs and a handler, except topics."""
        for entity_type in (each for each in self._handlers if each != paths.TOPIC_CONFIG):
            for name in self._zk.config_entities(entity_type):
                yield f"{entity_type}/{name}"
                if entity_type == paths.USER_CONFIG:
                    nested = self._zk.children(paths.config_entity(f"{entity_type}/{name}/clients"), watch=False)
                    for client in nested:
                        yield f"{entity_type}/{name}/clients/{client}"

    def _reload(self) -> None:
        """Read and apply the configs of all entities again.

        Notifications may have been removed while there was no session, such as that of a revoked password.
        """
        for entity_path in sorted(self._set.union(self._entities())):
            self.apply_again(entity_path)
        self._apply_topics()

    def apply_again(self, entity_path: str) -> None:
        """Read and apply an entity's configs without a notification. Raises only `SessionExpiredError`."""
        try:
            self._apply(entity_path)
        except SessionExpiredError:
            raise
        except Exception:
            logger.exception("Could not reload the configs of %s", entity_path)

    def close(self) -> None:
        self._listener.close()

    def _on_change(self, data: bytes) -> None:
        self._on_changes([data])

    def _on_changes(self, notifications: Sequence[bytes]) -> None:
        self._apply(*(each for each in map(decode_config_change, notifications) if each is not None))

    def _apply(self, *entity_paths: str) -> None:
        handled = [each for each in entity_paths if each.partition("/")[0] in self._handlers]
        applied: dict[str, Mapping[str, str]] = {}
        with self._applying:  # else what was read first could be applied last
            # A topic that is created again sends no notification, so what has been read ahead is read once more.
            for _ in range(2 if len(handled) > 1 else 1):
                zk = self._zk.reading_ahead(map(paths.config_entity, handled))
                for entity_path in handled:
                    if (overrides := zk.config(entity_path)) != applied.get(entity_path):
                        self._hand_over(entity_path, overrides)
                        applied[entity_path] = overrides
            entities = (each.partition("/") for each in handled)
            if topics := [name for entity_type, _, name in entities if entity_type == paths.TOPIC_CONFIG]:
                self._on_topics(topics)

    def _hand_over(self, entity_path: str, overrides: dict[str, str]) -> None:
        entity_type, _, name = entity_path.partition("/")
        self._handlers[entity_type](name, overrides)
        if entity_type != paths.TOPIC_CONFIG:
            (self._set.add if overrides else self._set.discard)(entity_path)


class DynamicBrokerConfig:
    """Lays the dynamic values of `brokers/<default>` and `brokers/N` over the static ones and tells who cares.

    Invalid entries in ZooKeeper are logged and ignored, as are passwords that cannot be decoded; at the start those
    that cannot be honoured and on which safety rests end it.
    """

    def __init__(self, config: KafkaConfig, passwords: StoredPasswords) -> None:
        self._config = config
        self._passwords = passwords
        self._broker: dict[str, str] = {}
        self._default: dict[str, str] = {}
        self._reconfigurables: list[Callable[[Mapping[str, tuple[object, object]]], None]] = []
        self.on_every_change: list[Callable[[], None]] = []
        """Called at each notification, changed values or not: a key store of the same name may hold another key."""

    def add(self, reconfigurable: Callable[[Mapping[str, tuple[object, object]]], None]) -> None:
        """Register a listener for changes. It gets what changed, as name to (old, new)."""
        self._reconfigurables.append(reconfigurable)

    def load(self, zk: ZkClient) -> None:
        """Read and apply the broker's dynamic configs from ZooKeeper.

        Call it before the sockets are bound, for listeners may have been set too. Raises `ConfigError`.
        """
        self._default = self._passwords.readable(zk.config("brokers/<default>"), per_broker=False)
        self._broker = self._passwords.readable(zk.config(f"brokers/{self._config.broker_id}"))
        check_stored(None, self._default)
        check_stored(self._config.broker_id, self._broker)
        self._use()
        self._config.resolve_listeners()

    def on_change(self, name: str, overrides: Mapping[str, str]) -> None:
        if name == "<default>":
            self._default = self._passwords.readable(overrides, per_broker=False)
        elif name == str(self._config.broker_id):
            self._broker = self._passwords.readable(overrides)
        else:
            return
        self._use()
        for call in self.on_every_change:
            try:
                call()
            except Exception:
                logger.exception("applying dynamic configs failed")

    def _use(self) -> None:
        try:
            changed = self._config.use_dynamic(self._broker, self._default)
        except ConfigError as error:
            logger.error(_INVALID, error)
            return
        if changed:
            for line in warnings({**self._default, **self._broker}):
                logger.warning("%s", line)
            logger.info("dynamic configs changed: %s", ", ".join(sorted(changed)))
            for reconfigurable in self._reconfigurables:
                try:
                    reconfigurable(changed)
                except Exception:
                    logger.exception("applying dynamic configs failed")
