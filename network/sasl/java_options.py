"""Java system properties in `KAFKA_OPTS` and similar variables, and the JAAS file that they name."""

from __future__ import annotations

import getpass
import os
import re
import shlex
from collections.abc import Callable, Mapping
from urllib.parse import unquote, urlsplit

from odradek.network.inputs.text_files import SLASHES, TextError, read_text
from odradek.network.sasl.jaas import JaasError, LoginModule, parse_file

_FILE = "java.security.auth.login.config"
VARIABLES = (
    "_JAVA_OPTIONS",
    "EXTRA_ARGS",
    "KAFKA_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_HEAP_OPTS",
    "JDK_JAVA_OPTIONS",
    "JAVA_TOOL_OPTIONS",
)
"""Those that reach the JVM through Kafka's scripts, highest precedence first."""
_BUILT_IN: dict[str, Callable[[], str]] = {
    "/": lambda: os.sep,
    "file.separator": lambda: os.sep,
    "java.io.tmpdir": lambda: "/tmp",
    "user.dir": os.getcwd,
    "user.home": lambda: os.path.expanduser("~"),
    "user.name": getpass.getuser,
}
_WORD = re.compile(r"""(?P<name>-D[^\s=]+=)?(?P<quote>["'])(?P<text>(?:(?!\s-|(?P=quote)).)*)(?P=quote)(?!\S)|\S+""")
_REFERENCE = re.compile(r"\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}", re.DOTALL)


def java_property(environment: Mapping[str, str], name: str, *, literal: bool = False) -> str | None:
    """The value of `-Dname=value`. Raises `JaasError` for what Java could not read."""
    option = f"-D{name}="
    for variable in VARIABLES:
        text = environment.get(variable, "")
        words = split_options(variable, text, literal=literal) if name in text else []
        if found := [word.removeprefix(option) for word in words if word.startswith(option)]:
            return found[-1]
    return None


def split_options(variable: str, text: str, *, literal: bool = False) -> list[str]:
    """The options in one of `VARIABLES`. Raises `JaasError`.

    Kafka's scripts split their variables at whitespace and know no quoting. Unless `literal` is set, quotes around a
    whole option or value are removed all the same, so that a path can have spaces.
    """
    if "JAVA" in variable:
        return _jvm_words(variable, text)
    return text.split() if literal else [_unquoted(each) for each in _WORD.finditer(text)]


def _unquoted(word: re.Match[str]) -> str:
    return word[0] if word["quote"] is None else (word["name"] or "") + word["text"]


def _jvm_words(variable: str, text: str) -> list[str]:
    """Split one of the JVM's own variables into options. These have quotes, but no escapes."""
    lexer = shlex.shlex(text, posix=True)
    lexer.whitespace_split, lexer.escape, lexer.commenters = True, "", ""
    try:
        return list(lexer)
    except ValueError:
        raise JaasError(f"{variable} has a quote that is not closed") from None


def _expanded(environment: Mapping[str, str], where: str, text: str) -> str:
    """The text with each `${name}` replaced by that system property, as Java does in a JAAS file."""

    def value(reference: re.Match[str]) -> str:
        name = reference[1]
        if name is None:  # Java leaves `${{...}}` alone
            return reference[0]
        found = java_property(environment, name, literal=True)
        if found is None and name not in _BUILT_IN:
            raise JaasError(f"{where} refers to ${{...}}, a system property that KAFKA_OPTS does not set with -D")
        return _BUILT_IN[name]() if found is None else found

    result = _REFERENCE.sub(value, text)
    if text and not result:
        raise JaasError(
            f"{where} expands to an empty value after ${{...}} substitution; set the system property to a non-empty "
            "value with -D in KAFKA_OPTS"
        )
    return result


def _with_properties(environment: Mapping[str, str], context: str, module: LoginModule) -> LoginModule:
    options = {key: _expanded(environment, f"option {key} of {context}", text) for key, text in module.options.items()}
    return LoginModule(module.name, module.flag, options)


class JaasFile:
    """The file that `KAFKA_OPTS` names; one without contexts if it names none."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        """Read the file, if one is named. Raises `JaasError`, without values of options."""
        self.path = java_property(environment, _FILE)
        self._contexts: Mapping[str, list[LoginModule]] = {}
        if self.path is None:
            return
        try:
            # A second `=` tells Java to read no other JAAS file.
            path = _expanded(environment, f"-D{_FILE}", self.path.removeprefix("="))
            path = unquote(urlsplit(path).path) if path.startswith("file:") else path
            contexts = parse_file(read_text(path, SLASHES))
            self._contexts = {
                name: [_with_properties(environment, name, module) for module in modules]
                for name, modules in contexts.items()
                if modules  # Java treats an empty section as absent
            }
        except (JaasError, OSError, TextError) as error:
            raise JaasError(f"the JAAS file {self.path} cannot be read: {error}") from None

    def context(self, *names: str) -> tuple[str, list[LoginModule]] | None:
        """The first context of these names that is there, with what to call it in an error; else None."""
        for name in names:
            if name in self._contexts:
                return f"{name} of {self.path}", self._contexts[name]
        return None

    def need(self, *names: str) -> tuple[str, list[LoginModule]]:
        """As `context`; raises `JaasError` in Kafka's words if none is there."""
        found = self.context(*names)
        if found is None:
            wanted = " or ".join(f"'{name}'" for name in reversed(names))
            raise JaasError(
                f"Could not find a {wanted} entry in the JAAS configuration. System property '{_FILE}' is "
                f"{'not set' if self.path is None else self.path}"
            )
        return found
