"""Log levels from variables and from a mounted log4j.properties, merged into the file that the broker reads."""

from __future__ import annotations

import os
import re
from pathlib import Path

from odradek.container.configuration import mounted
from odradek.container.plan import Plan, RefusedError, items
from odradek.log.files.properties_text import format_properties

FILE_NAME = "log4j.properties"
_OPTIONS = "KAFKA_LOG4J_OPTS"
_ROOT = "log4j.rootLogger"
_LOGGER = "log4j.logger."


def collect(plan: Plan) -> None:
    source = _source(plan)
    levels = {} if source is None else mounted.read_properties("the log configuration", source)
    for name, value in plan.variables.items():
        if name.startswith("LOG4J_LOGGER_"):
            levels[name.lower().replace("_", ".")] = value
    if root := plan.variable("KAFKA_LOG4J_ROOT_LOGLEVEL") or plan.variable("LOG4J_ROOTLOGGER"):
        levels[_ROOT] = root
    for item in items(plan.variable("KAFKA_LOG4J_LOGGERS")):
        logger, equals, level = item.partition("=")
        if not equals:
            raise RefusedError(f"KAFKA_LOG4J_LOGGERS takes entries like kafka.controller=WARN, not {item!r}")
        levels[_LOGGER + logger.strip()] = level.strip()
    if levels:
        plan.files[plan.layout.runtime / FILE_NAME] = format_properties(levels, "generated")
        plan.settings.pop("odradek.log.log4j.file", None)


def _source(plan: Plan) -> Path | None:
    if named := re.search(r"-Dlog4j\.configuration=(?:file:(?://)?)?(\S+)", plan.variable(_OPTIONS)):
        plan.exports[_OPTIONS] = plan.variable(_OPTIONS).replace(named[0], "")
        path = mounted.original_of(plan, named[1])
        if os.path.isfile(path):
            return Path(path)
        plan.notes.append(f"{_OPTIONS} has no effect: there is no file {path}")
    if own := plan.settings.get("odradek.log.log4j.file"):
        return Path(own)
    return next(iter(mounted.find(plan, FILE_NAME)), None)
