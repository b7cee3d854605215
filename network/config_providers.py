"""Kafka's configuration providers: `${provider:path:key}` in a value is read from a file or the environment (KIP-421).

Unlike Kafka, which keeps the text of a placeholder that it cannot resolve, this raises: the text could become a
password. Errors name keys and placeholders, never resolved values.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from pathlib import Path

from odradek.network.inputs.java_regex import PatternError, compile_java
from odradek.network.inputs.text_files import PROPERTIES, read_text
from odradek.network.sasl.java_options import java_property

PROVIDERS = "config.providers"
_ALLOWED_CLASSES = "org.apache.kafka.automatic.config.providers"
_PACKAGE = "org.apache.kafka.common.config.provider"
_PLACEHOLDER = re.compile(r"\$\{(?P<provider>[^}:]*+):(?:(?P<path>[^}:]*+):)?(?P<key>[^}]*+)\}")

ParseProperties = Callable[[str], Mapping[str, str]]


class ProviderError(ValueError):
    """A provider is misconfigured, or a placeholder has no value."""


def is_provider_key(name: str) -> bool:
    return name == PROVIDERS or name.startswith(f"{PROVIDERS}.")


def has_placeholder(text: str) -> bool:
    """Whether the text has a `${provider:...}` placeholder.

    It takes linear time, unlike a search with the pattern, because the text may come from a request.
    """
    return any(":" in part.partition("${")[2] for part in text.split("}")[:-1])


def resolve(
    properties: Mapping[str, str], parse_properties: ParseProperties, environment: Mapping[str, str] = os.environ
) -> dict[str, str]:
    """The properties with every placeholder replaced. Resolved text is not searched for further placeholders.

    `parse_properties` parses the files of the file provider. Raises `ProviderError`.
    """
    providers = _Providers(properties, parse_properties, environment)
    return {
        name: providers.resolved(name, text) if has_placeholder(text) else text for name, text in properties.items()
    }


class _Providers:
    def __init__(
        self, properties: Mapping[str, str], parse_properties: ParseProperties, environment: Mapping[str, str]
    ) -> None:
        # Spark passes option names in lower case.
        self._settings = {name.lower(): text.strip() for name, text in properties.items() if is_provider_key(name)}
        self._parse_properties = parse_properties
        self._environment = environment
        self._readers = {name: self._reader(name) for name in _items(self._settings.get(PROVIDERS, ""))}

    def resolved(self, name: str, text: str) -> str:
        def value(placeholder: re.Match[str]) -> str:
            provider = placeholder["provider"]
            if provider not in self._readers:
                # It may be part of a literal password, so it is not shown.
                raise ProviderError(f"{name} has a placeholder ${{...:...}} whose provider is not in {PROVIDERS}")
            try:
                return self._readers[provider](provider, placeholder["path"] or "", placeholder["key"])
            except (OSError, ValueError) as error:
                reason = error.strerror if isinstance(error, OSError) else error
                raise ProviderError(f"{name}: {placeholder[0]} cannot be resolved: {reason}") from None

        return _PLACEHOLDER.sub(value, text)

    def _reader(self, provider: str) -> Callable[[str, str, str], str]:
        readers = {
            f"{_PACKAGE}.FileConfigProvider": self._from_file,
            f"{_PACKAGE}.DirectoryConfigProvider": self._from_directory,
            f"{_PACKAGE}.EnvVarConfigProvider": self._from_environment,
        }
        key = f"{PROVIDERS}.{provider}.class"
        given = self._settings.get(key.lower(), "")
        if given not in readers:
            raise ProviderError(f"{key} is {given or 'not set'}; supported providers: {', '.join(readers)}")
        allowed = java_property(self._environment, _ALLOWED_CLASSES)
        if allowed and given not in _items(allowed):
            raise ProviderError(f"{key}: {given} is not allowed by -D{_ALLOWED_CLASSES}")
        return readers[given]

    def _from_file(self, provider: str, path: str, key: str) -> str:
        text = read_text(self._allowed(provider, path), PROPERTIES)
        try:
            return self._parse_properties(text)[key]
        except KeyError:
            raise ValueError("the file has no such key") from None

    def _from_directory(self, provider: str, path: str, key: str) -> str:
        file = self._allowed(provider, path) / key
        if "/" in key or not file.is_file():
            raise ValueError("the directory has no such file")
        return read_text(file).removesuffix("\n")

    def _from_environment(self, provider: str, path: str, key: str) -> str:
        if path:
            raise ValueError("this provider takes no path")
        setting, pattern = self._parameter(provider, "allowlist.pattern")
        try:
            if pattern is not None and not compile_java(pattern).fullmatch(key):
                raise ValueError(f"the variable does not match {setting}")
        except PatternError as error:
            raise ValueError(f"{setting} is not a valid pattern: {error}") from None
        if key not in self._environment:
            raise ValueError("the environment variable is not set")
        return self._environment[key]

    def _allowed(self, provider: str, path: str) -> Path:
        """The path to read. Raises ValueError unless it is within the provider's `allowed.paths`, if those are set.

        As on Kafka, `..` is removed before the comparison, and symbolic links are not examined.
        """
        if not path:
            raise ValueError("this provider needs a path: ${provider:path:key}")
        setting, allowed = self._parameter(provider, "allowed.paths")
        if not allowed:
            return Path(path)
        roots = [Path(os.path.normpath(each)) for each in _items(allowed)]
        for root in roots:
            if not root.is_absolute() or not root.exists():
                raise ValueError(f"{setting}: {root} is not an existing absolute path")
        normalized = Path(os.path.normpath(path))
        if not any(map(normalized.is_relative_to, roots)):
            raise ValueError(f"the path is not in {setting}")
        return normalized

    def _parameter(self, provider: str, name: str) -> tuple[str, str | None]:
        setting = f"{PROVIDERS}.{provider}.param.{name}"
        return setting, self._settings.get(setting.lower())


def _items(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]
