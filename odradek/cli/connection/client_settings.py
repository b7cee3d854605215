"""A command's client configuration: a client file with `-X KEY=VALUE` on top.

A setting is applied, refused or reported as ignored. Files are shared with applications, so a key that `-X` refuses is
only reported there, and producer and consumer keys are not even reported by commands that are neither.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from pathlib import Path

import click

from odradek.cli.connection import client_keys as keys
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.log.files.properties_text import parse_properties
from odradek.network.client.librdkafka_keys import overlay, parse_client_file, with_java_keys
from odradek.network.client.security import client_security
from odradek.network.config_providers import is_provider_key, resolve
from odradek.network.inputs.text_files import PROPERTIES, read_text
from odradek.network.socket_wrappers import SocketWrapper
from odradek.timer.clock import SystemClock

OPTIONS_OF_TOOL = "odradek.options-of-tool"
"""Under this key of a context's `meta`, one of Kafka's tools replaces its command's entry in `keys.OPTIONS`."""


def parse_settings(items: Iterable[str]) -> dict[str, str]:
    """The values of `-X`; the last one for a key wins. Raises CommandError."""
    found = {}
    for item in items:
        key, equals, value = item.partition("=")
        if not equals or not key.strip():
            # The text is not repeated: it may be a password.
            raise CommandError("-X takes KEY=VALUE, such as -X client.id=my-client", exit_code=2)
        found[_java_name(key.strip())] = value
    return found


def read_settings(file: Path, source: str) -> dict[str, str]:
    """The settings of a client file, with placeholders resolved. Raises CommandError."""
    try:
        found = resolve(parse_client_file(read_text(file, PROPERTIES), parse_properties), parse_properties)
    except (OSError, ValueError) as error:
        raise CommandError(f"{source}: {error}", exit_code=2) from None
    # Where a file has both names of a key, Java's wins.
    return {_java_name(key): found.get(_java_name(key), value) for key, value in found.items()}


def _java_name(key: str) -> str:
    plain = key.removeprefix("topic.")  # kcat's prefix for topic-level settings
    name = plain if plain in keys.KNOWN else key
    return keys.ALIASES.get(name, name)


@dataclass(frozen=True)
class ClientSettings:
    """Holds the settings of a client file, and those `given` by `-X` on top. `source` names the file in messages."""

    given: Mapping[str, str] = field(default_factory=dict, repr=False)
    of_file: Mapping[str, str] = field(default_factory=dict, repr=False)
    source: str = ""

    def get(self, key: str) -> str | None:
        value = self.given.get(key, self.of_file.get(key))
        return None if value is None else value.strip()

    def times(self) -> dict[str, int]:
        """Arguments for `ClusterClient`. Raises CommandError."""
        found = {}
        for key, argument in keys.TIMES.items():
            if (text := self.get(key)) is not None:
                try:
                    least = 1 if key.endswith("timeout.ms") else 0
                    found[argument] = Milliseconds(least, MAX_TIMEOUT_MS).convert(text, None, None)
                except click.BadParameter as error:
                    raise self._invalid(key, error.message.rstrip(".")) from None
        return found

    def java(self) -> dict[str, str]:
        """All settings, under the names of Java clients. Raises OSError and ValueError."""
        return with_java_keys(overlay(self.of_file, self.given))

    def security(self, client_id: str) -> SocketWrapper | None:
        """TLS and SASL for each connection; None for plain text. Raises CommandError."""
        try:
            merged, java = overlay(self.of_file, self.given), self.java()
            is_sasl = java.get("security.protocol", "").upper().startswith("SASL_")
            if is_sasl and "sasl.username" in merged and "sasl.mechanism" not in java:
                raise ValueError("sasl.username needs sasl.mechanism: PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
            return client_security({keys.CLIENT_ID: client_id, **java}, SystemClock())
        except (OSError, ValueError) as error:
            sources = [self.source] if self.of_file else []
            sources += [] if keys.SECURITY.isdisjoint(self.given) and sources else ["-X"]
            raise CommandError(f"{' with '.join(sources)}: {error}", exit_code=2) from None

    def apply(self, context: click.Context) -> None:
        """Make keys such as `acks` the defaults of the command's options, and report the keys that have no effect.

        To be called before click fills in those defaults. Raises CommandError.
        """
        options = context.meta.get(OPTIONS_OF_TOOL) or keys.OPTIONS.get(_command_name(context))
        ignored = []
        for key in {**self.of_file, **self.given}:
            is_given = key in self.given
            if key in (keys.BOOTSTRAP, keys.CLIENT_ID) or key in keys.TIMES or (is_provider_key(key) and not is_given):
                continue
            if key in keys.SECURITY:
                if is_given:
                    self._check_protocol(key)
            elif key in keys.REGISTRY:
                ignored += [key] if is_given and "schema_registry" not in _parameters(context) else []
            elif key not in keys.KNOWN:
                self._unknown(key)
            elif options is None:
                ignored += [key] if is_given else []
            elif key in options and self._as_default(context, key, options[key]):
                continue
            elif is_given and (key in keys.SEMANTIC or key in options) and key not in keys.TUNING:
                raise self._invalid(key, "this command does not support it")
            else:
                ignored.append(key)
        if ignored:
            warn(f"this command ignores the client settings {', '.join(ignored)}")

    def _as_default(self, context: click.Context, key: str, meaning: keys.AsOption) -> bool:
        """Make a client setting the default of the option that means the same.

        Returns False if the command has no such option, or does not take the key from a file.
        """
        option = next((each for each in context.command.params if meaning.option in each.opts), None)
        if option is None or not (meaning.from_file or key in self.given):
            return False
        text = str(self.get(key))
        value = (meaning.values or {}).get(text.lower(), text)
        if isinstance(option, click.Option) and option.is_flag and not isinstance(value, bool):
            raise self._invalid(key, f"{text!r} is not one of {', '.join(meaning.values or ())}")
        try:
            option.type.convert(value, None, None)
        except click.BadParameter as error:
            raise self._invalid(key, error.message.rstrip(".")) from None
        context.default_map = {**(context.default_map or {}), str(option.name): value}
        return True

    def _check_protocol(self, key: str) -> None:
        protocol = (self.get("security.protocol") or "PLAINTEXT").upper()
        layer = key.partition(".")[0].upper()
        # An OAuth token endpoint is reached with the ssl.* keys, whatever the brokers speak.
        if layer in ("SSL", "SASL") and layer not in protocol and self.get("sasl.mechanism") != "OAUTHBEARER":
            warn(f"-X {key} has no effect with security.protocol={protocol}")

    def _unknown(self, key: str) -> None:
        close = get_close_matches(key, sorted(keys.KNOWN), 1, 0.8)
        hint = f"; did you mean {close[0]}?" if close else ""
        if key in self.given:
            raise self._invalid(key, f"unknown or unsupported client setting{hint}")
        if self.of_file[key]:  # a line without a value may be the rest of a password
            warn(f"{self.source}: {key} is unknown or unsupported, and is ignored{hint}")

    def _invalid(self, key: str, problem: str) -> CommandError:
        return CommandError(f"{'-X' if key in self.given else f'{self.source}:'} {key}: {problem}", exit_code=2)


def _parameters(context: click.Context) -> set[str | None]:
    return {each.name for each in context.command.params}


def _command_name(context: click.Context) -> str:
    """Return the command's name with that of its group, such as `bench produce`."""
    parent = context.parent
    group = f"{parent.command.name} " if parent is not None and parent.parent is not None else ""
    return f"{group}{context.command.name}"
