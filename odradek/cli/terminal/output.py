"""What commands show: tables and lines for a person, JSON or YAML for a program (``--output``, ``--json``).

A command says what it has found or done through `rows`, `say`, `document` or `item`, and does not ask which form was
chosen. `rows` and `say` give a program one list of objects, written when the command ends; `document` gives it one
object; `item` writes each object at once, a line of JSON or a document of YAML, for commands that go on and on. Notes
for a person (`note`) go to standard error, and are left out for programs.
"""

from __future__ import annotations

import json
import math
import re
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

import click

from odradek.cli.terminal.table import escaped, escaped_json, print_table
from odradek.network.inputs.json_text import RoundedFloat, exact_json

F = TypeVar("F", bound=Callable[..., Any])
FORMS = ("table", "json", "yaml")
_LAYOUT = "\n\t"
"""The control characters that a command's own lines contain. A name that may have them is `escaped` first."""
_FORM = "odradek.output.form"
_SAID = "odradek.output.said"
_LIST = "odradek.output.list"
_WRITTEN = "odradek.output.written"
_PLAIN = re.compile(r"[A-Za-z_][A-Za-z0-9_./-]*")
# Words that some reader of YAML takes for something else than a text.
_WORDS = {"null", "true", "false", "yes", "no", "on", "off", "y", "n", "nan", "inf"}


def output_option(function: F) -> F:
    """``--output table|json|yaml`` and ``--json``, which is short for ``--output json``."""
    function = click.option(
        "--json",
        "output_json",
        is_flag=True,
        expose_value=False,
        callback=lambda context, _, given: _choose(context, "json", said=True) if given else None,
        help="The same as --output json.",
    )(function)
    return click.option(
        "--output",
        "output_form",
        type=click.Choice(FORMS),
        default="table",
        show_default=True,
        expose_value=False,
        is_eager=True,  # so that --json, wherever it stands, has the last word
        callback=lambda context, parameter, form: _choose(context, form, said=_is_said(context, parameter)),
        help="Output format.",
    )(function)


def prefer(context: click.Context, form: str) -> None:
    """The form of a command whose line says none; nothing where a command has no forms."""
    if _FORM in context.meta and not context.meta[_SAID]:
        context.meta[_FORM] = form


def _is_said(context: click.Context, parameter: click.Parameter) -> bool:
    return context.get_parameter_source(str(parameter.name)) is click.core.ParameterSource.COMMANDLINE


def _choose(context: click.Context, form: str, *, said: bool) -> None:
    if _FORM not in context.meta:
        context.call_on_close(lambda: _finish(context))
    context.meta[_FORM] = form
    context.meta[_SAID] = said


def _finish(context: click.Context) -> None:
    """Write the list, also of a command that failed half-way; an empty one only of a command that did not fail."""
    found = context.meta.get(_LIST)
    nothing = not found and _WRITTEN not in context.meta and sys.exc_info()[0] is None
    if context.meta[_FORM] != "table" and (found or nothing):
        click.echo(_written(found or [], context.meta[_FORM]), nl=False)


def is_for_people() -> bool:
    """Whether tables and lines are wanted."""
    context = click.get_current_context(silent=True)
    return context is None or context.meta.get(_FORM, "table") == "table"


def rows(heads: Sequence[str], values: Sequence[Sequence[object]]) -> None:
    """A table, or an object a row whose keys are the heads in small letters. None is shown as ``-``."""
    if is_for_people():
        print_table(heads, [["-" if value is None else value for value in row] for row in values])
        return
    keys = [_key(head) for head in heads]
    found = _collected()
    found.extend(dict(zip(keys, row, strict=True)) for row in values)


def _key(head: str) -> str:
    """`LOG-END-OFFSET` is log_end_offset, `ProducerId` producer_id."""
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", head)
    return re.sub(r"[^a-z0-9]+", "_", words.lower()).strip("_")


def say(text: str, **facts: object) -> None:
    """A line, or an object with the facts."""
    if is_for_people():
        click.echo(escaped(text, _LAYOUT))
    else:
        _collected().append(facts)


def document(value: Mapping[str, object], as_text: Callable[[], object]) -> None:
    """What `as_text` prints, or one object."""
    if is_for_people():
        as_text()
    else:
        click.echo(_written(value, _own_form()), nl=False)


def listing(values: Sequence[Mapping[str, object]], as_text: Callable[[], object]) -> None:
    """What `as_text` prints, or a list of objects."""
    if is_for_people():
        as_text()
    else:
        _collected().extend(values)


def item(text: str, facts: Mapping[str, object]) -> None:
    """One of many, written at once: a line of text, a line of JSON, or a document of YAML."""
    if is_for_people():
        click.echo(escaped(text, _LAYOUT))
    else:
        click.echo(item_format()(facts), nl=False)


def item_format(*, is_decoded: bool = False) -> Callable[[Mapping[str, object]], str]:
    """The text that `item` writes for a program, for a command that buffers its output.

    Items with decoded values are searched for numbers that have to keep their digits, which takes time.
    """
    if _own_form() != "json":
        return lambda facts: f"---\n{to_yaml(facts)}"
    encoder = json.JSONEncoder(ensure_ascii=False, default=str)
    encode = partial(exact_json, encoder=encoder) if is_decoded else encoder.encode
    return lambda facts: escaped_json(encode(facts)) + "\n"


def line(text: str) -> None:
    """For a person only, on standard output."""
    if is_for_people():
        click.echo(escaped(text, _LAYOUT))


def note(text: str) -> None:
    """For a person only, on standard error."""
    if is_for_people():
        click.echo(escaped(text, _LAYOUT), err=True)


def warn(text: str) -> None:
    """A warning on standard error, in every output form."""
    click.echo(escaped(f"odradek: warning: {text}"), err=True)


def _own_form() -> str:
    """The form of a command that writes for itself."""
    meta = click.get_current_context().meta
    meta[_WRITTEN] = True
    form: str = meta[_FORM]
    return form


def _collected() -> list[Any]:
    """The list that is written when the command ends."""
    found: list[Any] = click.get_current_context().meta.setdefault(_LIST, [])
    return found


def _written(value: object, form: str) -> str:
    if form == "yaml":
        return to_yaml(value)
    return escaped_json(json.dumps(value, indent=2, ensure_ascii=False, default=str)) + "\n"


def to_yaml(value: object) -> str:
    """A document of block style that ends with a line break; dicts have string keys.

    Only this direction is needed, and only for what JSON has too, so it is these few lines and not a library.
    """
    return "".join(f"{line}\n" for line in _lines(value))


def _lines(value: object) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key, item in value.items():
            yield from _entry(f"{_scalar(str(key))}:", item)
    elif isinstance(value, list | tuple) and value:
        for item in value:
            first, *rest = _lines(item)
            yield f"- {first}"
            yield from (f"  {line}" for line in rest)
    else:
        yield _scalar(value)


def _entry(head: str, item: object) -> Iterator[str]:
    if isinstance(item, dict | list | tuple) and item:
        yield head
        yield from (f"  {line}" for line in _lines(item))
    else:
        yield f"{head} {_scalar(item)}"


def _scalar(value: object) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, float):
        return _number(value)
    if isinstance(value, dict):
        return "{}"
    if isinstance(value, list | tuple):
        return "[]"
    text = str(value)
    if _PLAIN.fullmatch(text) and text.lower() not in _WORDS:
        return text
    return f'"{"".join(map(_character, text))}"'


def _number(value: float) -> str:
    if math.isnan(value):
        return ".nan"
    if math.isinf(value):
        return ".inf" if value > 0 else "-.inf"
    text = value.text.lower() if isinstance(value, RoundedFloat) else repr(value)
    mantissa, e, exponent = text.partition("e")
    if e and "." not in mantissa:  # YAML 1.1 reads 1e-07 as a text
        mantissa += ".0"
    return f"{mantissa}{e}{exponent if not e or exponent[0] in '+-' else '+' + exponent}"


def _character(char: str) -> str:
    if char in '"\\':
        return f"\\{char}"
    if char.isprintable():
        return char
    code = ord(char)
    return f"\\x{code:02x}" if code < 0x100 else f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
