"""Builds and runs SQL in which paths and field names remain text."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

SUBSTITUTION = "spark.sql.variable.substitute"


def quoted(name: str) -> str:
    """A name as an SQL identifier."""
    return "`" + name.replace("`", "``") + "`"


def execute(spark: Any, statement: str) -> list[Any]:
    """Run a statement and return its rows. Spark would otherwise expand ``${...}`` even inside an identifier."""
    before = spark.conf.get(SUBSTITUTION)
    spark.conf.set(SUBSTITUTION, "false")
    try:
        return list(spark.sql(statement).collect())
    finally:
        spark.conf.set(SUBSTITUTION, before)


def sql_literal(text: str) -> str:
    """A text as an SQL string."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


def assignments(properties: Mapping[str, str]) -> str:
    """The list after TBLPROPERTIES."""
    return "(" + ", ".join(f"{sql_literal(key)} = {sql_literal(value)}" for key, value in properties.items()) + ")"


@contextlib.contextmanager
def configured(spark: Any, settings: Mapping[str, str]) -> Iterator[None]:
    """Change settings of the session for a block."""
    before = {key: spark.conf.get(key, None) for key in settings}
    try:
        for key, value in settings.items():
            spark.conf.set(key, value)
        yield
    finally:
        for key, old in before.items():
            if old is None:
                spark.conf.unset(key)
            else:
                spark.conf.set(key, old)


@contextlib.contextmanager
def caching() -> Iterator[Callable[[Any], Any]]:
    """Yields a function that caches a DataFrame until the end of the block."""
    with contextlib.ExitStack() as stack:

        def cached(rows: Any) -> Any:
            stack.callback(rows.unpersist)
            return rows.persist()

        yield cached


def unglobbed(path: str) -> str:
    """A path for Spark's readers, which expand patterns."""
    return re.sub(r"[][{}*?\\]", r"\\\g<0>", path)
