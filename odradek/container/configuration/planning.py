"""From a container's environment to the files that the broker reads."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping

from odradek.container.configuration import (
    bitnami_sasl,
    bitnami_tls,
    chart,
    compose,
    images,
    java_options,
    listeners,
    log_levels,
    mode,
    mounted,
    topics,
    translation,
    variables,
    volumes,
)
from odradek.container.layout import Layout
from odradek.container.plan import Plan, RefusedError
from odradek.log.files.properties_text import format_properties
from odradek.platform.private_files import write_private

_STEPS: tuple[Callable[[Plan], None], ...] = (
    variables.drop_service_links,
    variables.refuse_scripts,
    variables.read_files,
    variables.join_lines,
    images.detect,
    variables.run_commands,
    variables.note_unused,
    mounted.read_server_properties,
    translation.apply_variables,
    chart.apply_values,
    compose.apply_settings,
    compose.refuse_to_open,
    mode.choose,
    listeners.complete,
    listeners.apply_bitnami_rules,
    translation.apply_defaults,
    mounted.locate_stores,
    mounted.read_secrets_directory,
    java_options.collect,
    bitnami_tls.secure_listeners,
    bitnami_tls.secure_zookeeper,
    bitnami_sasl.secure_listeners,
    bitnami_sasl.log_in_to_zookeeper,
    log_levels.collect,
    topics.collect,
    compose.avoid_tmpfs,
    volumes.choose,
)


def make_plan(environment: Mapping[str, str]) -> Plan:
    """Reads mounted files and runs the `*_COMMAND` variables, but writes nothing. Raises `RefusedError`."""
    plan = Plan(Layout.of(environment), environment, dict(environment))
    for step in _STEPS:
        step(plan)
    plan.notes = list(dict.fromkeys(plan.notes))
    return plan


def write_files(plan: Plan) -> None:
    """Write the plan's files and effective settings, which only the broker's user can read. Raises `RefusedError`."""
    layout = plan.layout
    try:
        layout.runtime.mkdir(mode=0o700, parents=True, exist_ok=True)
        (layout.runtime / log_levels.FILE_NAME).unlink(missing_ok=True)
        for path, text in {**plan.files, layout.effective: format_properties(plan.settings, "generated")}.items():
            write_private(path, text.encode())
    except UnicodeEncodeError:
        raise RefusedError("an environment variable is not valid UTF-8") from None
    except OSError as error:
        raise RefusedError(
            f"user {os.geteuid()} cannot write to {layout.runtime}: {error.strerror}; with a read-only root, mount a "
            "tmpfs at /tmp"
        ) from None
