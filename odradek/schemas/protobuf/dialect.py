"""Rewrites ``.proto`` text that registries hold and protoc refuses. Confluent's parser checks little but the grammar.

Edits replace tokens in place, so protoc's errors keep their line numbers.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

_TOKEN = re.compile(
    r"""((?:\s|//[^\n]*|/\*.*?(?:\*/|\Z))*+)("(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|[\w.]+|\S|\Z)""",
    re.DOTALL | re.ASCII,
)
_BLOCKS = ("message", "enum", "oneof", "extend", "service", "rpc")
_IMPORT_KINDS = ("public", "weak", "option")
_META = "confluent/meta.proto"


@dataclass
class _Token:
    before: str
    text: str


@dataclass
class _Statement:
    """Holds one statement of a ``.proto`` file. `tokens` reach to its end, and `words` up to its body or semicolon."""

    words: list[str]
    tokens: list[_Token] = field(default_factory=list)
    body: list[_Statement] | None = None

    def within(self, keyword: str) -> list[_Statement]:
        return [each for each in self.body or () if each.body is not None and each.words[0] == keyword]

    def numbered(self) -> list[_Statement]:
        """The fields or enum values, also those of a oneof."""
        own = [each for each in self.body or () if "=" in each.words[1:-1] and each.words[0] != "option"]
        return own + [each for oneof in self.within("oneof") for each in oneof.numbered()]

    @property
    def name(self) -> _Token:
        """The token that names this field or enum value."""
        return self.tokens[self.words.index("=") - 1]

    def erase(self) -> None:
        for each in self.tokens:
            each.text = ""


def tokens_of(text: str) -> list[str]:
    """Split ``.proto`` text into its tokens, without comments."""
    return [token for _, token in _TOKEN.findall(text) if token]


def imports_of(text: str) -> list[str]:
    """The imported names as they are spelled, wherever they stand."""
    found: list[str] = []
    is_import = is_named = False
    for token in tokens_of(text):
        if is_import and token[0] in "\"'":
            found.append((found.pop() if is_named else "") + token[1:-1])
            is_named = True
        else:
            is_import, is_named = token == "import" or (is_import and token in _IMPORT_KINDS), False
    return found


def spells_map_entries(text: str) -> bool:
    """Whether the text declares the messages that protoc makes of maps."""
    return "map_entry" in text and "option map_entry = true" in " ".join(tokens_of(text))


def declared_paths(text: str) -> dict[str, tuple[int, ...]]:
    """The indexes of each `message` of the text, by its name within the package."""
    pending: list[tuple[_Statement, str, tuple[int, ...]]] = [(_parsed(text), "", ())]
    for scope, name, path in pending:
        pending += [(each, f"{name}.{each.words[-1]}", (*path, n)) for n, each in enumerate(scope.within("message"))]
    return {name[1:]: path for _, name, path in pending[1:]}


def respelled(text: str, *, rooted: bool = False) -> str:
    """The same declarations, with ``map`` for spelled entries and without repeated imports.

    With `rooted`, the names of custom options are taken as full names, which a nearer scope cannot shadow.
    """
    file = _parsed(text)
    seen = set()
    for each in file.body or ():
        if each.words[0] == "import":
            if each.words[-1][1:-1] in seen:
                each.erase()
            seen.add(each.words[-1][1:-1])
    for each in _walk(file):
        _restore_maps(each)
    for before, bracket, name in zip(file.tokens, file.tokens[1:], file.tokens[2:], strict=False) if rooted else ():
        if before.text in ("option", "[", ",") and bracket.text == "(":
            name.text = "." + name.text.removeprefix(".")
    return _joined(file)


def reduced(text: str, is_known: Callable[[str], bool], more_imports: list[str]) -> str:
    """Reduce a file to what decides the encoding, with names that protoc accepts. Unknown imports are left out."""
    file = _parsed(respelled(text))
    imports = imports_of(text)
    is_proto3 = any(each.words[0] == "syntax" and "proto3" in each.words[-1] for each in file.body or ())

    def is_kept(option: list[str]) -> bool:
        if option[:1] == ["("]:
            return _META in imports and "".join(option[1:2]).lstrip(".").startswith("confluent.")
        name = "".join(option[:1])
        return name == "json_name" or (name == "default" and not is_proto3) or bool(re.match(r"features\.\w", name))

    for each in list(_walk(file))[1:]:
        first, last = each.words[0], each.words[-1]
        extends_options = first == "extend" and last.lstrip(".").startswith("google.protobuf.")
        if (
            (each.body is not None and (first == "service" or extends_options))
            or (first == "option" and not is_kept(each.words[1:]))
            or (first == "import" and not all(map(is_known, imports_of(" ".join(each.words)))))
        ):
            each.erase()
        elif first != "option" and "[" in each.words and last == "]":
            _keep_options(each.tokens[each.words.index("[") : len(each.words)], is_kept)
    for each in _walk(file):
        _settle_enums(each, is_proto3=is_proto3)
        if is_proto3 and each.words[0] == "message":
            _make_distinct([member.name for member in each.numbered()], set(), json_name)
    return _joined(file) + "".join(f'\nimport "{each}";' for each in more_imports if each not in imports)


def outline(text: str) -> str:
    """Return a form that is equal for texts that differ only in layout and in an order that means nothing.

    Messages keep their order, because records name them by index. So do enum values: the first is the default.
    """

    def of(statement: _Statement) -> str:
        head = " ".join(each for each in statement.words if each not in (",", ";"))
        if statement.body is None:
            return f"{head};"
        ordered: list[str] = []
        others: list[str] = []
        for each in statement.body:
            is_ordered = each.words[0] == "message" or statement.words[0] == "enum"
            (ordered if is_ordered else others).append(of(each))
        return f"{head}{{{''.join(ordered + sorted(others))}}}"

    return of(_parsed(text))


def json_name(name: str) -> str:
    """The name in JSON that protoc gives a field."""
    return re.sub(r"_+(.?)", lambda found: found[1].upper(), name)


def _parsed(text: str) -> _Statement:
    """Parse a file into a tree of statements.

    Text that breaks the grammar yields some tree, and protoc then reports it.
    """
    tokens = [_Token(*each) for each in _TOKEN.findall(text)]
    file = _Statement(["file"], tokens, [])
    blocks: list[tuple[_Statement, int]] = [(file, 0)]
    start = depth = 0
    for index, token in enumerate(tokens):
        if depth or token.text not in (";", "{", "}"):
            depth += (token.text in ("{", "[")) - (token.text in ("}", "]"))
            continue
        words = [each.text for each in tokens[start:index]]
        if token.text == "{" and not (words and (words[0] in _BLOCKS or "group" in words[:2])):
            depth = 1  # the value of an option
            continue
        if token.text == "}" and len(blocks) > 1:
            block, first = blocks.pop()
            block.tokens = tokens[first : index + 1]
        elif words:
            statement = _Statement(words, tokens[start : index + 1], [] if token.text == "{" else None)
            siblings = blocks[-1][0].body
            assert siblings is not None
            siblings.append(statement)
            if token.text == "{":
                blocks.append((statement, start))
        start = index + 1
    return file


def _joined(file: _Statement) -> str:
    return "".join(each.before + each.text for each in file.tokens)


def _walk(root: _Statement) -> Iterator[_Statement]:
    pending = [root]
    for each in pending:
        yield each
        pending += each.body or ()


def _restore_maps(message: _Statement) -> None:
    for entry in message.within("message"):
        if not any(each.words == ["option", "map_entry", "=", "true"] for each in entry.body or ()):
            continue
        types = {each.name.text: each.words[each.words.index("=") - 2] for each in entry.numbered()}
        uses = [
            each
            for each in message.numbered()
            if each.words[0] == "repeated" and each.words[1].rpartition(".")[2] == entry.words[-1]
        ]
        if uses and types.keys() == {"key", "value"}:
            entry.erase()
            for each in uses:
                each.tokens[0].text, each.tokens[1].text = "", f"map<{types['key']}, {types['value']}>"


def _keep_options(bracketed: list[_Token], is_kept: Callable[[list[str]], bool]) -> None:
    options: list[list[str]] = [[]]
    depth = 0
    for each in bracketed[1:-1]:
        depth += (each.text in ("{", "[")) - (each.text in ("}", "]"))
        if each.text == "," and not depth:
            options.append([])
        else:
            options[-1].append(each.text)
    kept = ", ".join(" ".join(each) for each in options if is_kept(each))
    for each in bracketed:
        each.text = ""
    bracketed[0].text = kept and f"[{kept}]"


def _settle_enums(scope: _Statement, *, is_proto3: bool) -> None:
    """Rewrite the enums of a scope so that protoc accepts them.

    To protoc, the values of all enums of a scope are siblings, and proto3 needs 0 first.
    """
    taken = {each.words[-1] for kind in ("message", "enum") for each in scope.within(kind)}
    taken |= {each.name.text for each in scope.numbered()}
    for enum in scope.within("enum"):
        values = enum.numbered()
        _make_distinct([each.name for each in values], taken, str)
        numbers = [_number(each) for each in values]
        opening = enum.tokens[len(enum.words)]
        if is_proto3 and numbers[:1] != [0]:
            zero = values[numbers.index(0)] if 0 in numbers else None
            opening.text += f" {zero.name.text if zero else f'{enum.words[-1]}_ZERO_VALUE'} = 0;"
            if zero:
                zero.erase()
        if len(set(numbers)) < len(numbers):
            opening.text += " option allow_alias = true;"


def _number(value: _Statement) -> int | str:
    text = "".join(value.words[value.words.index("=") + 1 :]).partition("[")[0]
    try:
        return int(text, 0)
    except ValueError:
        return text


def _make_distinct(names: list[_Token], taken: set[str], key: Callable[[str], str]) -> None:
    for each in names:
        given, count = each.text, 1
        while key(each.text) in taken:
            count += 1
            each.text = f"{given}_{count}"
        taken.add(key(each.text))
