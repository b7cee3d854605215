"""Which image a service was written for, judged by its variables and mounts."""

from __future__ import annotations

import os

from odradek.container.configuration import names
from odradek.container.plan import Image, Plan, RefusedError, items
from odradek.container.release import VARIABLE

DOCKER_SOCKET = "/var/run/docker.sock"
_BITNAMI_MOUNTS = ("/bitnami/", "/opt/bitnami/")
_BITNAMI_MODE = ("ZOOKEEPER_CONNECT", "PROCESS_ROLES", "CONTROLLER_LISTENER_NAMES")
_WURSTMEISTER = (
    "BROKER_ID_COMMAND",
    "HOSTNAME_COMMAND",
    "KAFKA_ADVERTISED_HOST_NAME",
    "KAFKA_ADVERTISED_PORT",
    "KAFKA_CREATE_TOPICS",
    "PORT_COMMAND",
    "RACK_COMMAND",
)


def detect(plan: Plan) -> None:
    """Decide from the variables and mounts which Kafka image's conventions apply.

    Variables are often copied between images, so one that another image would ignore is only weak evidence.
    A pod of the Helm chart follows no other image, whose defaults would weaken its replication and security.
    """
    if plan.variable(VARIABLE):
        if unread := sorted(filter(_is_bitnami_option, plan.variables)):
            raise RefusedError(f"env: the chart does not read Bitnami's {unread[0]}; use its values or broker settings")
        return
    mounts = plan.layout.mounts()
    if any(map(_is_bitnami_variable, plan.variables)) or any(f"{each}/".startswith(_BITNAMI_MOUNTS) for each in mounts):
        plan.image = Image.BITNAMI
    elif _needs_standard_image(plan, mounts):
        plan.image = Image.STANDARD
    elif "ALLOW_PLAINTEXT_LISTENER" in plan.variables:
        plan.image = Image.BITNAMI
    elif any(map(plan.variable, _WURSTMEISTER)) or "/kafka" in mounts or has_docker_socket(plan):
        plan.image = Image.WURSTMEISTER
    if plan.image is not Image.STANDARD:
        plan.notes.append(f"reading the variables as the {plan.image.value} image does")


def is_only_bitnami(plan: Plan) -> bool:
    """Whether no other image could start with these variables."""
    with_prefix = any(plan.variable(names.BITNAMI_PREFIX + name) for name in _BITNAMI_MODE)
    return with_prefix and not any(plan.variable(names.PREFIX + name) for name in _BITNAMI_MODE)


def has_docker_socket(plan: Plan) -> bool:
    return os.path.exists(plan.layout.path(DOCKER_SOCKET))


def _is_bitnami_option(name: str) -> bool:
    return name in names.BITNAMI or names.LISTENER_CLIENT_AUTH.fullmatch(name) is not None


def _is_bitnami_variable(name: str) -> bool:
    return _is_bitnami_option(name) or name.startswith(names.BITNAMI_PREFIX)


def _needs_standard_image(plan: Plan, mounts: set[str]) -> bool:
    derives_listeners = len(items(plan.variable("KAFKA_ADVERTISED_LISTENERS"))) > 1
    return (
        (derives_listeners and not plan.variable("KAFKA_LISTENERS"))
        or any(
            name in names.SECRET_FILES or name.startswith(("CONFLUENT_", "KAFKA_CONFLUENT_")) for name in plan.variables
        )
        or not mounts.isdisjoint(("/var/lib/kafka/data", "/etc/kafka/secrets", "/var/lib/odradek/data"))
    )
