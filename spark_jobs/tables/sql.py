"""Builds and runs SQL in which paths and field names remain text."""

from __future__ import annotations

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
