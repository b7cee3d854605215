"""Random ``.proto`` files: varied ones for the printer, and pairs of versions with data for the compatibility rules."""

import copy
from dataclasses import dataclass

SCALARS = [
    "int32", "int64", "uint32", "uint64", "bool", "sint32", "sint64", "fixed32", "sfixed32", "fixed64", "sfixed64",
    "float", "double", "string", "bytes",
]  # fmt: skip
OPTIONS = """
syntax = "proto2";
package o;
import "google/protobuf/descriptor.proto";
message Rule {
  optional string text = 1; repeated double limits = 2; optional Rule inner = 3; optional Level level = 4;
}
enum Level { LOW = 0; HIGH = 1; }
""" + "".join(
    f"extend google.protobuf.{kind}Options {{ optional Rule {kind}_rule = 5001; repeated bytes {kind}_tag = 5002; "
    f"optional Level {kind}_level = 5003; optional float {kind}_ratio = 5004; }}\n"
    for kind in ("File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange")
)
_DEFAULTS = {
    "string": r'"é\"\n\\ \001"',
    "bytes": r'"\377\0\"a"',
    "bool": "true",
    "double": "-inf",
    "float": "1e-7",
    "sint64": "-9",
}


def varied(rng):
    """The text of a file that imports OPTIONS as options.proto."""
    return _Varied(rng).file()


class _Varied:
    def __init__(self, rng):
        self.rng = rng
        self.syntax = rng.choice(["proto2", "proto3", "2023"])
        self.count = 0

    def fresh(self):
        self.count += 1
        return self.count

    def some(self, *makers):
        return " ".join(self.rng.choice(makers)() for _ in range(self.rng.randint(0, 5)))

    def options(self, kind, *own):
        custom = [
            f'(.o.{kind}_rule) = {{ text: "ü\\"" limits: [1.5, inf] inner {{ level: HIGH }} }}',
            f'(.o.{kind}_tag) = "\\377"', f'(.o.{kind}_tag) = "b"',
            f"(.o.{kind}_level) = HIGH", f"(.o.{kind}_ratio) = 0.1",
        ]  # fmt: skip
        return [each for each in (*own, *custom) if self.rng.random() < (0.4 if each in own else 0.08)]

    def statements(self, kind, *own):
        return "".join(f"option {each}; " for each in self.options(kind, *own))

    def brackets(self, kind, *own):
        return f" [{', '.join(found)}]" if (found := self.options(kind, *own)) else ""

    def file(self):
        head = f'{"edition" if self.syntax == "2023" else "syntax"} = "{self.syntax}";'
        head += self.rng.choice(["", "package p;", "package p.message;", "package p.o;", "package p.o.v1;"])
        head += f'import {self.rng.choice(["", "public"])} "options.proto"; import "google/protobuf/timestamp.proto";'
        features = ["features.utf8_validation = NONE"] * (self.syntax == "2023")
        head += self.statements("File", 'java_package = "a.b"', "optimize_for = CODE_SIZE", *features)
        method = (
            f"rpc Call(stream Top) returns (Top) {{ {self.statements('Method')} }} rpc Plain(Top) returns (stream Top);"
        )
        service = f"service S {{ {self.statements('Service')} {method} }}"
        extendable = "" if self.syntax == "proto3" else f"extensions 1 to max{self.brackets('ExtensionRange')};"
        members = self.some(lambda: self.message(2), lambda: self.message(2), self.enum, self.extension)
        members += " message o {}" if "package p;" in head and self.rng.random() < 0.5 else ""  # shadows the options
        return f"{head} {members} message Top {{ {extendable} }} {service * self.rng.randint(0, 1)}"

    def message(self, depth):
        return f"message M{self.fresh()} {{ {self.body(depth)} }}"

    def body(self, depth):
        makers = [self.field, self.field, self.map, self.oneof, self.enum, self.reserved, self.extension]
        makers += [lambda: self.message(depth - 1)] * 2 * (depth > 0)
        return self.statements("Message", "deprecated = true") + self.some(*makers)

    def field(self, labels=None, is_extension=False):
        rng, number = self.rng, self.fresh()
        by_syntax = {"proto2": ["optional", "required"], "proto3": ["", "optional"], "2023": [""]}
        label = rng.choice(labels or [*by_syntax[self.syntax], "repeated"])
        if self.syntax == "proto2" and rng.random() < 0.2:
            return f"{label} group G{number} = {1000 - number} {{ {self.body(0) if rng.random() < 0.3 else ''} }}"
        kind = rng.choice([*SCALARS, "Top", "google.protobuf.Timestamp"])
        own = ["deprecated = true", *[f'json_name = "j {number}"'] * (not is_extension)]
        if label != "repeated" and self.syntax != "proto3" and kind in _DEFAULTS:
            own.append(f"default = {_DEFAULTS[kind]}")
        if label == "repeated" and kind in SCALARS[:-2]:
            own.append("features.repeated_field_encoding = EXPANDED" if self.syntax == "2023" else "packed = false")
        name = rng.choice(["f", "a_b_", "_x__y", "Up_"])
        return f"{label} {kind} {name}{number} = {1000 - number}{self.brackets('Field', *own)};"

    def map(self):
        number, key, value = self.fresh(), self.rng.choice(["string", "sint32"]), self.rng.choice(["bytes", "Top"])
        return f"map<{key}, {value}> m_{number} = {1000 - number}{self.brackets('Field')};"

    def oneof(self):
        fields = " ".join(self.field([""]) for _ in range(self.rng.randint(1, 3)))
        return f"oneof o{self.fresh()} {{ {self.statements('Oneof')} {fields} }}"

    def enum(self):
        n = self.fresh()
        values = f"A{n} = 0{self.brackets('EnumValue')}; B{n} = 7; C{n} = -2;"
        extra = self.rng.choice(["", f"option allow_alias = true; D{n} = 7;", "reserved 9 to max, -5 to -3, 1;"])
        return f"enum E{n} {{ {self.statements('Enum')} {values} {extra} }}"

    def reserved(self):
        n = self.fresh()
        name = f"r{n}" if self.syntax == "2023" else f'"r{n}"'
        return f"reserved {9000 - 3 * n} to {9000 - 3 * n + self.rng.randint(0, 2)}; reserved {name};"

    def extension(self):
        labels = ["repeated", "optional" if self.syntax == "proto2" else ""]
        return "" if self.syntax == "proto3" else f"extend Top {{ {self.field(labels, is_extension=True)} }}"


@dataclass
class _Field:
    type: str
    label: str = ""
    oneof: str = ""


def versions(rng):
    """The texts of a reader and of a writer, of which one is an edited copy of the other."""
    syntax = rng.choice(["proto2", "proto3"])
    labels = ["optional", "optional", "repeated", "required" if syntax == "proto2" else ""]

    def field():
        kind = rng.choice([*SCALARS, "E", "A", "B", "B", "map<string, int32>", "map<string, B>", "map<string, string>"])
        if kind.startswith("map"):
            return _Field(kind)
        if rng.random() < 0.35:
            return _Field(kind, oneof=rng.choice("xy"))
        return _Field(kind, rng.choice(labels[:3] if kind in "AB" else labels))

    first = {name: {number: field() for number in range(1, rng.randint(3, 6))} for name in "AB"}
    second = copy.deepcopy(first)
    for _ in range(rng.randint(1, 2)):
        fields = second[rng.choice("AB")]
        number, new, choice = rng.randint(1, 5), field(), rng.random()
        if number in fields and choice < 0.15:
            del fields[number]
        elif number in fields and choice < 0.9 and "map" not in new.type + fields[number].type:
            old = fields[number]
            near = SCALARS[SCALARS.index(old.type) - 1] if old.type in SCALARS else new.type
            is_placeable = not (old.type in "AB" and new.label == "required")
            fields[number] = (
                _Field(old.type, new.label, new.oneof)
                if choice < 0.6 and is_placeable
                else _Field(near, old.label, old.oneof)
            )
        else:
            fields[number] = new
    return rng.sample([_text(syntax, first), _text(syntax, second)], 2)


def _text(syntax, messages):
    text = f'syntax = "{syntax}"; enum E {{ ZERO = 0; ONE = 1; }}'
    for name, fields in messages.items():
        groups = {}
        for number, field in fields.items():
            groups.setdefault(field.oneof, []).append(f"{field.label} {field.type} f{number} = {number};")
        body = [f"oneof {oneof} {{ {' '.join(each)} }}" if oneof else " ".join(each) for oneof, each in groups.items()]
        text += f"\nmessage {name} {{ {' '.join(body)} }}"
    return text


def fill(rng, message, depth=2):
    """Set fields to values that every type of the same encoding can hold."""
    message.SetInParent()
    for field in rng.sample(list(message.DESCRIPTOR.fields), len(message.DESCRIPTOR.fields)):
        if (rng.random() < 0.25 and not field.is_required) or (field.message_type and not depth):
            continue
        held = getattr(message, field.name)
        if field.message_type and field.message_type.GetOptions().map_entry:
            inner = field.message_type.fields_by_name["value"]
            if inner.message_type:
                fill(rng, held["k"], depth - 1)
            else:
                held["k"] = _scalar(inner)
        elif field.message_type:
            fill(rng, held.add() if field.is_repeated else held, depth - 1)
        elif field.is_repeated:
            held.append(_scalar(field))
        else:
            setattr(message, field.name, _scalar(field))


def _scalar(field):
    return {field.TYPE_STRING: "text", field.TYPE_BYTES: b"text", field.TYPE_BOOL: True}.get(field.type, 1)
