"""What the Spark that PySpark would start is configured with, before its JVM runs."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import click

from odradek.log.files.properties_text import parse_properties
from odradek.network.inputs.text_files import PROPERTIES, read_text


def spark_home() -> Path:
    """SPARK_HOME, else PySpark's own directory."""
    from pyspark import __file__ as package

    return Path(os.environ.get("SPARK_HOME") or Path(package).parent)


def spark_defaults() -> Mapping[str, str]:
    """The properties of `spark-defaults.conf`. Raises click.ClickException."""
    file = Path(os.environ.get("SPARK_CONF_DIR") or spark_home() / "conf", "spark-defaults.conf")
    try:
        return parse_properties(read_text(file, PROPERTIES)) if file.exists() else {}
    except (OSError, ValueError) as error:
        raise click.ClickException(f"cannot read {file}: {error}") from None


def chosen_master(option: str | None, settings: Mapping[str, str]) -> str:
    """The master, in Spark's order of precedence."""
    return option or settings.get("spark.master", "").strip() or os.environ.get("MASTER") or "local[*]"
