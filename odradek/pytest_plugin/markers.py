"""The marker `kafka`, with which a test asks for a cluster, and the order of the tests that follows from it."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

if TYPE_CHECKING:
    pass

_SECURITY = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
MARKER = (
    "kafka(brokers=1, config={}, security='PLAINTEXT', cluster_file=...): the cluster that `kafka` and `kafka_topic` "
    "(default: one broker) or `kafka_cluster` (default: three) provide in this test"
)


class Settings(NamedTuple):
    """What a marker asks for."""

    brokers: int = 1
    config: tuple[tuple[str, str], ...] = ()
    security: str = _SECURITY[0]
    cluster_file: tuple[str, ...] | None = None
    """None stands for those of the option `kafka_cluster_file`."""

    @classmethod
    def of(cls, marker: pytest.Mark | None, brokers: int) -> Settings:
        """Read the settings from a `kafka` marker. Raises UsageError for a marker that is wrong."""
        if marker is None:
            return cls(brokers)
        unknown = set(marker.kwargs) - set(cls._fields)
        if marker.args or unknown:
            raise pytest.UsageError(
                "@pytest.mark.kafka takes brokers=..., config=..., security=... and cluster_file=..., not "
                f"{', '.join(sorted(unknown)) or marker.args}"
            )
        security = marker.kwargs.get("security", _SECURITY[0])
        if security not in _SECURITY:
            raise pytest.UsageError(
                f"@pytest.mark.kafka(security=...) must be one of {', '.join(_SECURITY)}, not {security!r}"
            )
        config = marker.kwargs.get("config") or {}
        brokers = marker.kwargs.get("brokers", brokers)
        if not isinstance(config, Mapping) or not str(brokers).isdecimal() or int(brokers) < 1:
            raise pytest.UsageError("@pytest.mark.kafka takes a dict as config and a positive integer as brokers")
        texts = {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in config.items()}
        files = marker.kwargs.get("cluster_file")
        paths = files if isinstance(files, list | tuple) else [files]
        if files is not None and not all(isinstance(each, str | os.PathLike) for each in paths):
            raise pytest.UsageError("@pytest.mark.kafka takes a path or a list of paths as cluster_file")
        named = None if files is None else tuple(map(str, paths))
        return cls(int(brokers), tuple(sorted(texts.items())), security, named)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Reject a wrong marker during collection, if the test is known to use `kafka`."""
    if "kafka" in metafunc.fixturenames:
        settings_of(metafunc.definition, 1)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Order the tests by their cluster, the default one first, so that every cluster is set up once."""
    ranks = {Settings(): 0}

    def rank(item: pytest.Item) -> int:
        choice = choice_of(item)
        return ranks.setdefault(choice, len(ranks)) if isinstance(choice, Settings) else 0

    items.sort(key=rank)


def _merged_marker(item: pytest.Item) -> pytest.Mark | None:
    """All markers of a test as one. A parameter's wins over the function's, the class's and the module's."""
    of_parameters = [each for each in getattr(getattr(item, "callspec", None), "marks", ()) if each.name == "kafka"]
    markers = [*reversed(list(item.iter_markers("kafka"))), *of_parameters]
    if not markers:
        return None
    keywords: dict[str, Any] = {}
    for marker in markers:
        outer, inner = keywords.get("config"), marker.kwargs.get("config")
        keywords |= marker.kwargs
        if isinstance(outer, Mapping) and isinstance(inner, Mapping):
            keywords["config"] = {**outer, **inner}
    return pytest.mark.kafka.with_args(*(each for marker in markers for each in marker.args), **keywords).mark


def settings_of(item: pytest.Item, brokers: int) -> Settings:
    try:
        return Settings.of(_merged_marker(item), brokers)
    except pytest.UsageError as error:
        raise pytest.fail.Exception(f"{item.name}: {error}", pytrace=False) from None


def choice_of(item: pytest.Item) -> Settings | str:
    """A wrong marker gives its message. It fails no test without our fixtures: a project may have its own `kafka`."""
    try:
        return Settings.of(_merged_marker(item), 1)
    except pytest.UsageError as error:
        return f"{item.nodeid}: {error}"
