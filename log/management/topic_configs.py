"""The configs of topics that have logs here: read once for a topic, then kept up to date by the change notifications.

A topic of a thousand partitions is one read and not a thousand. Configs are kept only while the topic has a log here:
a topic that is deleted and made again sends no notification, so they are reread then.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from threading import Lock, get_ident

from odradek.log.config import LogConfig


class TopicConfigs:
    """Overrides by topic over the broker's defaults. A change must not come between a read and the log it is for."""

    def __init__(self, read: Callable[[str], Mapping[str, str]], defaults: LogConfig) -> None:
        self.defaults = defaults
        self._read = read
        self.read_together: Callable[[Sequence[str]], Mapping[str, Mapping[str, str]]] = lambda topics: {}
        """Returns the overrides of many topics. Those that it leaves out are read one by one."""
        self._lock = Lock()
        self._overrides: dict[str, Mapping[str, str]] = {}
        self._latest: dict[str, Mapping[str, str]] = {}  # as `_overrides`, but kept until the topic's last log is gone
        self._configs: dict[str, LogConfig] = {}  # one for all logs of a topic
        self._ahead: dict[int, dict[str, Mapping[str, str]]] = {}  # by thread: what it has read, or has changed since

    @contextmanager
    def reading_ahead(self, topics: Iterable[str]) -> Iterator[None]:
        """Read these topics together, for this thread's calls of `get` in the block."""
        unknown = sorted({each for each in topics if each not in self._overrides})
        if len(unknown) < 2:
            yield
            return
        with self._lock:
            ahead = self._ahead[get_ident()] = {}
        try:
            found = self.read_together(unknown)
            with self._lock:
                ahead.update({**found, **ahead})
            yield
        finally:
            with self._lock:
                self._ahead.pop(get_ident(), None)

    def get(self, topic: str) -> LogConfig:
        """The config of the logs of `topic`."""
        config = self._configs.get(topic)
        if config is not None:
            return config
        with self._lock:
            overrides = self._overrides.get(topic, self._ahead.get(get_ident(), {}).get(topic))
            if overrides is not None:
                return self._keep(topic, overrides)
        overrides = self._read(topic)
        with self._lock:
            return self._keep(topic, self._overrides.get(topic, overrides))

    def overrides(self, topic: str) -> Mapping[str, str]:
        """The overrides of `topic`. Those that had to be read are not kept: its last log may be gone by now."""
        known = self._latest.get(topic)
        return self._read(topic) if known is None else known

    def update(self, topic: str, overrides: Mapping[str, str]) -> LogConfig:
        """Take new overrides; they are kept only for a topic that was asked for."""
        with self._lock:
            for ahead in self._ahead.values():
                ahead[topic] = overrides
            if topic in self._overrides:
                return self._keep(topic, overrides)
            if topic in self._latest:
                self._latest[topic] = overrides
        return LogConfig.from_mapping(overrides, self.defaults)

    def set_defaults(self, defaults: LogConfig) -> None:
        """Take new defaults for every topic."""
        with self._lock:
            self.defaults = defaults
            self._configs.clear()

    def forget(self, topic: str, *, is_last: bool = False) -> None:
        """Drop the cached config of a topic that has lost a log, so that its next log reads it again."""
        with self._lock:
            self._overrides.pop(topic, None)
            self._configs.pop(topic, None)
            for ahead in self._ahead.values():
                ahead.pop(topic, None)
            if is_last:
                self._latest.pop(topic, None)

    def _keep(self, topic: str, overrides: Mapping[str, str]) -> LogConfig:
        self._overrides[topic] = self._latest[topic] = overrides
        config = self._configs[topic] = LogConfig.from_mapping(overrides, self.defaults)
        return config
