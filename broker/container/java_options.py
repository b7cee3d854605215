"""JVM options. The broker reads system properties, such as the path of the JAAS file, from `KAFKA_OPTS`."""

from __future__ import annotations

import shlex
from pathlib import Path

from odradek.broker.container import mounted
from odradek.broker.container.plan import Image, Plan, RefusedError

_OPTIONS = "KAFKA_OPTS"
_JAAS = "-Djava.security.auth.login.config="
_ABOVE_OPTIONS = ("EXTRA_ARGS", "_JAVA_OPTIONS")
_SOURCES = (
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    _OPTIONS,
    *_ABOVE_OPTIONS,
)
"""Every variable that reaches Kafka's JVM; later ones win."""


def collect(plan: Plan) -> None:
    """Gathers the system properties of all sources in `KAFKA_OPTS`."""
    properties = []
    for name in _SOURCES:
        try:
            words = shlex.split(plan.variable(name))
        except ValueError:
            raise RefusedError(f"{name} has a quote that is not closed") from None
        properties += [_located(plan, word) for word in words if word.startswith("-D")]
        if any(word.startswith("-javaagent") for word in words):
            plan.notes.append(
                f"the Java agent in {name} is not run; set KAFKA_ODRADEK_HTTP_PORT for Prometheus metrics"
            )
    if properties:
        plan.exports[_OPTIONS] = shlex.join(properties)
    # Left in place, they would hide a JAAS file that is relocated or generated here.
    plan.exports |= {name: "" for name in _ABOVE_OPTIONS if plan.variable(name)}
    is_named = any(word.startswith(_JAAS) for word in properties)
    if plan.image is Image.BITNAMI and not is_named and (found := mounted.find_bitnami(plan, "kafka_jaas.conf")):
        use_jaas_file(plan, found)


def _located(plan: Plan, option: str) -> str:
    name, equals, value = option.partition("=")
    return name + equals + mounted.original_of(plan, value)


def use_jaas_file(plan: Plan, path: Path) -> None:
    plan.exports[_OPTIONS] = f"{plan.exports.get(_OPTIONS, '')} {shlex.quote(f'{_JAAS}{path}')}".strip()
