"""What a release offers to programs, and what a later one lacks of it.

This file runs as a script in the environment under test, so it imports only the standard library:
`describe NAMES` and `compare DESCRIPTIONS` read a JSON file and print JSON.
"""

import ast
import dis
import enum
import functools
import inspect
import itertools
import json
import pkgutil
import sys
from inspect import Parameter
from pathlib import Path

_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_NAMED = (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
_VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
_LITERALS = (int, float, str, bytes)
_PROTOCOLS = {"__call__", "__contains__", "__enter__", "__aenter__", "__getitem__", "__iter__", "__len__"}


def names_in(source, packages):
    """`module:` and `module:name` for the public modules of a source tree, and the names that they define or export."""
    names = []
    for file in (file for package in packages for file in (source / package).rglob("*.py") if file == file.resolve()):
        parts = file.relative_to(source).with_suffix("").parts
        if not any(part.startswith("_") and not part.startswith("__") for part in parts):
            module = ".".join(parts).removesuffix(".__init__")
            defined = {name for statement in ast.parse(file.read_text()).body for name in _defined_by(statement)}
            names += [f"{module}:{name}" for name in ("", *sorted(defined)) if not name.startswith("_")]
    return names


def _defined_by(statement):
    match statement:
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
            return [name]
        case ast.Assign([ast.Name("__all__")], value):
            return ast.literal_eval(value)
        case ast.Assign(_, ast.Call(ast.Name("TypeVar") | ast.Attribute(_, "getLogger"))):
            return []
        case ast.Assign(targets):
            parts = (part for target in targets for part in ast.walk(target))
            return [part.id for part in parts if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store)]
        case ast.AnnAssign(ast.Name(name), _, value) if value:
            return [name]
        case ast.ImportFrom(_, aliases):
            return [each.name for each in aliases if each.asname == each.name]
    return []


def describe(found):
    """The parameters of a function, the type of a constant, and the members of a class."""
    if inspect.isclass(found):
        members = {name: _describe_member(found, name) for name in _members(found)}
        parameters = None if issubclass(found, enum.Enum) else _parameters(found)
        return {"parameters": parameters, "fields": getattr(found, "_fields", None), "members": members}
    if inspect.isroutine(found):
        return {"parameters": _parameters(found)}
    return _describe_constant(found)


def _members(cls):
    """The public names that the class and its bases in the same project define, also on their instances."""
    names = set(getattr(cls, "__members__", ()))
    for base in cls.__mro__:
        if base.__module__.partition(".")[0] == cls.__module__.partition(".")[0] not in sys.stdlib_module_names:
            names |= {*vars(base), *inspect.get_annotations(base)}
            if code := getattr(vars(base).get("__init__"), "__code__", None):
                names.update(_set_on_self(code))
    return sorted(name for name in names if name in _PROTOCOLS or not name.startswith("_"))


def _set_on_self(code):
    instructions = (each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG")
    for load, store in itertools.pairwise(instructions):
        loaded = load.argval if isinstance(load.argval, tuple) else (load.argval,)  # one instruction can load two
        if store.opname == "STORE_ATTR" and loaded[-1] == "self":
            yield store.argval


def _describe_member(cls, name):
    member = getattr(cls, name, None)
    if isinstance(member, property | functools.cached_property):
        return {"is_property": True}
    if inspect.isroutine(member):
        parameters = _parameters(member)
        takes_self = inspect.isfunction(inspect.getattr_static(cls, name))
        return {"parameters": parameters and parameters[takes_self:]}
    return _describe_constant(member) if name.isupper() else {}


def _describe_constant(value):
    """Limits, versions and texts change between releases, so only the codes of an `IntEnum` must keep their value."""
    if isinstance(value, enum.IntEnum):
        return {"value": value.value}
    return {"value": next((each.__name__ for each in _LITERALS if isinstance(value, each)), None)}


def _parameters(function):
    """Name, kind, whether it is optional, and the default."""
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # a built-in, or a class that inherits its constructor from one
        return None
    return [[each.name, each.kind, each.default is not each.empty, _literal(each.default)] for each in parameters]


def _literal(value):
    """The text of a number or string. None for other values, which are not compared."""
    return repr(value) if isinstance(value, _LITERALS) else None


def differences(name, old, new):
    """How a program that relies on the description `old` could fail with `new`."""
    if old.get("value") is not None and old["value"] != new.get("value"):
        yield f"{name} has another type or code"
    if old.get("fields") and list(old["fields"]) != list(new.get("fields") or ()):
        yield f"{name} has other fields"
    if old.get("is_property") and "parameters" in new:
        yield f"{name} has become a method"
    if "parameters" in old and "parameters" not in new:
        yield f"{name} cannot be called"
    elif None not in (old.get("parameters"), new.get("parameters")):
        yield from (f"{name}({each})" for each in _broken_parameters(old["parameters"], new["parameters"]))
    for member, described in old.get("members", {}).items():
        if member in new.get("members", {}):
            yield from differences(f"{name}.{member}", described, new["members"][member])
        else:
            yield f"{name}.{member}"


def _broken_parameters(old, new):
    """Those that are gone, have moved, have another default, or have become required."""
    kinds = {kind for _, kind, _, _ in new}
    by_position = [each for each in new if each[1] in _POSITIONAL]
    by_name = {each[0]: each for each in new if each[1] in _NAMED}
    passed = set()
    for position, (name, kind, is_optional, default) in enumerate(old):
        if kind in _VARIADIC:
            if kind not in kinds:
                yield name
            continue
        receivers = []
        if kind in _POSITIONAL:
            receivers.append(by_position[position] if position < len(by_position) else Parameter.VAR_POSITIONAL)
        if kind in _NAMED:
            receivers.append(by_name.get(name, Parameter.VAR_KEYWORD))
        passed.add(name)
        if all(each in _VARIADIC for each in receivers):
            is_kept = kinds.issuperset(receivers)
        else:
            same = receivers[0]
            is_kept = same == receivers[-1] and (not is_optional or (same[2] and default in (None, same[3])))
            passed.update(each[0] for each in receivers if kind == Parameter.POSITIONAL_ONLY)
        if not is_kept:
            yield name
    yield from (name for name, kind, is_optional, _ in new if not (is_optional or kind in _VARIADIC or name in passed))


def compare(descriptions):
    for name, old in descriptions.items():
        try:
            found = pkgutil.resolve_name(name)
        except (ImportError, AttributeError):
            yield name
        else:
            yield from differences(name, old, describe(found))


if __name__ == "__main__":
    given = json.loads(Path(sys.argv[2]).read_text())
    if sys.argv[1] == "describe":
        print(json.dumps({name: describe(pkgutil.resolve_name(name)) for name in given}))
    else:
        print(json.dumps(list(compare(given))))
