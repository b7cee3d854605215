"""The JAAS file that Spark's JVM names, as with `-Djava.security.auth.login.config` in `extraJavaOptions`.

Spark passes no system properties to its Python processes. Each therefore reads the command line of the JVM that has
started it, so that the driver and the executors can name different files, as they can for the connector.
"""

from __future__ import annotations

import functools
import os
import shlex
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from odradek.network.client.jaas_file import DEFAULT_MECHANISM, JAAS_CONFIG, login_of_file
from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.sasl.jaas import format_module
from odradek.network.sasl.java_options import java_property

_FILE = "java.security.auth.login.config"
_VARIABLE = "_JAVA_OPTIONS"
_planned: dict[str, Callable[[], str]] = {"options": str}


class _Jvm(NamedTuple):
    options: Sequence[str] = ()
    directory: str = ""


def expect_jvm_options(options: Callable[[], str]) -> None:
    """Name the options of the JVM that this process is going to start. A job asks the brokers before it starts one."""
    _planned["options"] = options


def with_jvm_login(properties: Mapping[str, str]) -> Mapping[str, str]:
    """A client's properties, with the login of the JVM's JAAS file if they need one. Raises ValueError."""
    needs_login = properties.get("security.protocol", "").strip().upper().startswith("SASL_")
    if not needs_login or JAAS_CONFIG in properties or java_property(os.environ, _FILE) is not None:
        return properties
    jvm = _own_jvm() or _parent_jvm() or _Jvm(shlex.split(_planned["options"]()))
    options = [each for each in jvm.options if each.startswith("-D")]
    path = java_property({_VARIABLE: shlex.join(options)}, _FILE)
    if path is None:
        return properties
    if not (path := path.removeprefix("=")).startswith(("file:", "${")):
        options.append(f"-D{_FILE}={os.path.join(jvm.directory, path)}")
    mechanism = properties.get("sasl.mechanism", DEFAULT_MECHANISM).strip()
    _, login = login_of_file(mechanism, {**os.environ, _VARIABLE: shlex.join(options)})
    return {**properties, JAAS_CONFIG: format_module(LOGIN_MODULES[mechanism], login)}


def _own_jvm() -> _Jvm | None:
    """The JVM of this process, if it is a driver that has one."""
    view = getattr(getattr(sys.modules.get("pyspark"), "SparkContext", None), "_jvm", None)
    if view is None:
        return None
    properties = getattr(view, "java.lang.System").getProperties()
    return _Jvm([f"-D{name}={properties.getProperty(name)}" for name in properties.stringPropertyNames()])


@functools.cache
def _parent_jvm() -> _Jvm | None:
    """The nearest of Spark's JVMs among this process's ancestors. Spark's daemon and shell scripts may be between."""
    process = os.getppid()
    while process > 0:
        try:
            parent, words, directory = _describe(process)
        except (OSError, ValueError, subprocess.SubprocessError):
            return None
        if words and Path(words[0]).name == "java" and any(each.startswith("org.apache.spark.") for each in words):
            return _Jvm(words, directory)
        process = parent
    return None


def _describe(process: int) -> tuple[int, list[str], str]:
    """A process's parent, command line and working directory. Without /proc, as on macOS, the last is unknown."""
    place = Path("/proc", str(process))
    if not place.exists():
        command = ["ps", "-ww", "-o", "ppid=", "-o", "args=", "-p", str(process)]
        parent, *words = subprocess.check_output(command, text=True, timeout=10).split()
        return int(parent), words, ""
    parent = os.fsdecode((place / "stat").read_bytes()).rpartition(")")[2].split()[1]
    directory = os.readlink(place / "cwd") if os.access(place / "cwd", os.R_OK) else ""
    return int(parent), os.fsdecode((place / "cmdline").read_bytes()).split("\0"), directory
