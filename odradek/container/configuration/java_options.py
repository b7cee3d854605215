"""JVM options: system properties that name a file of another image are pointed to where that file is mounted."""

from __future__ import annotations

import shlex
from pathlib import Path

from odradek.container.configuration import mounted
from odradek.container.plan import Image, Plan, RefusedError
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.java_options import VARIABLES, split_options

_JAAS = "-Djava.security.auth.login.config"
_OVERRIDES = VARIABLES[0]


def collect(plan: Plan) -> None:
    properties: dict[str, str] = {}
    for name in reversed(VARIABLES):
        try:
            words = split_options(name, plan.variable(name))
        except JaasError as error:
            raise RefusedError(str(error)) from None
        properties |= (word.partition("=")[::2] for word in words if word.startswith("-D"))
        if any(word.startswith("-javaagent") for word in words):
            plan.notes.append(
                f"the Java agent in {name} is not run; set KAFKA_ODRADEK_HTTP_PORT for Prometheus metrics"
            )
    for option, value in properties.items():
        if (located := mounted.original_of(plan, value)) != value:
            _override(plan, option, located)
    is_named = _JAAS in properties
    if plan.image is Image.BITNAMI and not is_named and (found := mounted.find_bitnami(plan, "kafka_jaas.conf")):
        use_jaas_file(plan, found)


def use_jaas_file(plan: Plan, path: Path) -> None:
    _override(plan, _JAAS, str(path))


def _override(plan: Plan, option: str, value: str) -> None:
    before = plan.exports.get(_OVERRIDES, plan.variable(_OVERRIDES))
    plan.exports[_OVERRIDES] = f"{before} {shlex.quote(f'{option}={value}')}".strip()
