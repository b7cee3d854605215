"""Random pairs of Avro schemas, of which the second is an edited copy of the first. A few are invalid."""

import copy
import json

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
SPACES = ["", "a", "a.b", "c"]
REFERENCE = json.dumps(
    {
        "type": "record",
        "name": "a.Shared",
        "fields": [{"name": "kind", "type": {"type": "enum", "name": "Kind", "symbols": ["A", "B"]}}],
    }
)
VALUES = [
    None, True, 0, -7, 2**40, 10**25, 1.5, 100.0, 1e7, -2.5e-4, 123456789.125, 1e-3, -0.0, "", "1.50", "NaN",
    'é\n\x1f"\\u00ab/\x7f😀', [], [1, "x"], {}, {"z": 1, "a": [2.0]},
]  # fmt: skip


def pair(rng):
    """The reader's text, the writer's text, and the texts of the references of both."""
    builder = _Builder(rng)
    references = [REFERENCE] if rng.random() < 0.15 else []
    builder.names += ["a.Shared", "a.Kind"] * len(references)
    first = [builder.record(3, "") if rng.random() < 0.8 else builder.type(3, "")]
    second = copy.deepcopy(first)
    for _ in range(rng.randint(1, 3)):
        builder.edit(second)
    texts = [
        json.dumps(each[0], indent=rng.choice([None, 1]), ensure_ascii=rng.random() < 0.5) for each in (first, second)
    ]
    rng.shuffle(texts)
    return "/* a comment */ " * (rng.random() < 0.05) + texts[0], texts[1], references


class _Builder:
    def __init__(self, rng):
        self.rng = rng
        self.names = []
        self.count = 0

    def fresh(self, prefix):
        self.count += 1
        return f"{prefix}{self.count}"

    def type(self, depth, space, in_union=False):
        rng = self.rng
        kinds = ["primitive"] * 4 + ["annotated", "enum", "fixed", "use"]
        kind = rng.choice(kinds + ["record", "record", "array", "map", *["union"] * 3 * (not in_union)] * (depth > 0))
        if kind == "use" and self.names:
            name = rng.choice(self.names)
            return name.removeprefix(f"{space}.") if name.rpartition(".")[0] == space and rng.random() < 0.5 else name
        if kind == "annotated":
            logical = {
                "type": "bytes",
                "logicalType": "decimal",
                "precision": rng.randint(4, 6),
                "scale": rng.randint(0, 2),
            }
            return self.decorated(rng.choice([logical, {"type": "int", "logicalType": "date"}, {"type": "string"}]))
        if kind == "enum":
            symbols = rng.sample(["A", "B", "C", "Ü"], rng.randint(1, 3))
            default = {"default": symbols[0]} if rng.random() < 0.3 else {}
            return self.decorated({**self.named("enum", space)[0], "symbols": symbols, **default})
        if kind == "fixed":
            return self.decorated({**self.named("fixed", space)[0], "size": rng.randint(0, 2)})
        if kind == "record":
            return self.record(depth, space)
        if kind in ("array", "map"):
            return self.decorated({"type": kind, "items" if kind == "array" else "values": self.type(depth - 1, space)})
        if kind == "union":
            other = self.type(depth - 1, space, in_union=True)
            return [*(each for each in rng.sample(PRIMITIVES, rng.randint(0, 2)) if each != other), other]
        return rng.choice(PRIMITIVES)

    def named(self, kind, outer):
        rng, name = self.rng, self.fresh("T")
        space = rng.choice([outer, outer, *SPACES])
        full = f"{space}.{name}" if space else name
        self.names.append(full)
        if space == outer and rng.random() < 0.7:
            return {"type": kind, "name": name}, space
        if space and rng.random() < 0.5:
            return {"type": kind, "name": full, **({"namespace": "ignored"} if rng.random() < 0.2 else {})}, space
        return {"type": kind, "name": name, "namespace": space}, space

    def record(self, depth, outer):
        head, space = self.named("error" if self.rng.random() < 0.05 else "record", outer)
        return self.decorated({**head, "fields": [self.field(depth - 1, space) for _ in range(self.rng.randint(0, 4))]})

    def field(self, depth, space):
        field = {"name": self.fresh("f"), "type": self.type(depth, space)}
        if self.rng.random() < 0.5:
            field["default"] = self.rng.choice(VALUES)
        if self.rng.random() < 0.1:
            field["order"] = self.rng.choice(["ascending", "DESCENDING", "ignore"])
        return self.decorated(field)

    def decorated(self, given):
        for key in ("doc", "x-note", "connect.name", "size"):
            if self.rng.random() < 0.1:
                given.setdefault(key, self.rng.choice(VALUES))
        return dict(self.rng.sample(list(given.items()), len(given)))

    def edit(self, holder):
        rng = self.rng
        container, key = rng.choice(list(_places(holder, 0)))
        old = container[key]
        if isinstance(old, dict) and "name" in old and rng.random() < 0.9:
            self.edit_named(old)
        elif isinstance(old, list) and old and rng.random() < 0.8:
            old.pop(rng.randrange(len(old))) if rng.random() < 0.5 else old.insert(0, self.type(1, "", in_union=True))
        elif rng.random() < 0.4 and (container is holder or isinstance(container, dict)):
            container[key] = ["null", old]
        else:
            container[key] = rng.choice(PRIMITIVES) if rng.random() < 0.7 else self.type(1, "")

    def edit_named(self, named):
        rng, fields = self.rng, named.get("fields")
        choice = rng.random()
        if choice < 0.25:
            old, named["name"] = str(named["name"]), self.fresh("T")
            simple = old.rpartition(".")[2]
            named["aliases"] = rng.sample([old, simple, f"a.{simple}", f"c.{simple}", "Other"], rng.randint(0, 3))
        elif choice < 0.3:
            named["namespace"] = rng.choice(SPACES)
        elif choice < 0.33:
            named[rng.choice(list(named))] = rng.choice([None, 3.5, "1x", "int", "a b"])
        elif isinstance(named.get("symbols"), list):
            named["symbols"] = rng.sample(["A", "B", "C", "Ü"], rng.randint(1, 4))
        elif not isinstance(fields, list):
            named["size"] = rng.randint(-1, 3)
        elif choice < 0.6 or not fields:
            fields.insert(rng.randint(0, len(fields)), self.field(1, ""))
        elif choice < 0.8:
            fields.pop(rng.randrange(len(fields)))
        else:
            field = rng.choice(fields)
            field["aliases"] = [field["name"], rng.choice(fields)["name"]][: rng.randint(0, 2)]
            field["name"] = self.fresh("f") if rng.random() < 0.9 else rng.choice(fields)["name"]


def _places(container, key):
    """Every position that holds a type."""
    yield container, key
    given = container[key]
    if isinstance(given, list):
        for index in range(len(given)):
            yield from _places(given, index)
    elif isinstance(given, dict):
        for content in sorted({"items", "values"} & given.keys()):
            yield from _places(given, content)
        for field in given["fields"] if isinstance(given.get("fields"), list) else ():
            yield from _places(field, "type")
