"""Refuses ``CREATE TABLE ... USING``: Spark does not pass a catalog table's options to a Python data source."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.spark_jobs.option_table import OptionError


def check_definition(options: Mapping[str, str], format_name: str) -> None:
    """Raise OptionError if Spark asks for the columns of a catalog table, whose options name their provider."""
    if options.get("provider", "").lower() == format_name:
        raise OptionError(_advice(format_name))


def check_read(options: Mapping[str, str], format_name: str) -> None:
    """Raise OptionError for a read without options. A table with a list of columns is created without a check."""
    if not options:
        raise OptionError(f"the read has no options. {_advice(format_name)}")


def _advice(format_name: str) -> str:
    name = format_name if format_name.isidentifier() else f"`{format_name}`"
    return (
        "CREATE TABLE is not supported, because Spark does not pass a table's options to a Python data source; "
        f"use CREATE TEMPORARY VIEW name USING {name} OPTIONS (...)"
    )
