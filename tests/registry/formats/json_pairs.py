"""Random pairs of JSON schemas, of which the second is an edited copy of the first, and values that may fit them."""

import copy

NAMES = ["a", "b", "c", "x1"]
SCALARS = [None, True, False, -1, 0, 1, 2, 3, 4, 6, 0.5, 1.5, 2.5, "", "a", "b", "ab", "x1", "abc"]
TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"]
DRAFTS = ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"]


def pair(rng):
    """A reader and a writer."""
    builder = _Builder(rng, rng.choice(DRAFTS))
    first = {"$schema": builder.draft, **builder.schema(2), "definitions": {"d": builder.schema(1)}}
    second = copy.deepcopy(first)
    for _ in range(rng.randint(1, 2)):
        builder.edit(rng.choice(list(_schemas(second))))
    return rng.sample([first, second], 2)


def value(rng, schema, root, depth=3):
    """A value that follows the schema only roughly, so that it also has what the schema merely tolerates."""
    if not isinstance(schema, dict) or rng.random() < 0.1:
        schema = {}
    if depth == 0:
        return rng.choice(SCALARS)
    if "$ref" in schema and rng.random() < 0.8:
        return value(rng, root if schema["$ref"] == "#" else root["definitions"]["d"], root, depth)
    options = [each for key in ("anyOf", "oneOf", "allOf") for each in schema.get(key, ())]
    if options and rng.random() < 0.7:
        return value(rng, rng.choice(options), root, depth)
    if "enum" in schema or "const" in schema:
        return rng.choice(schema.get("enum") or [schema["const"]])
    kind = schema.get("type") or TYPES
    kind = kind if isinstance(kind, str) else rng.choice(kind)
    if kind == "array":
        items = schema.get("prefixItems") or schema.get("items", {})
        items = items if isinstance(items, list) else [items] * 3
        return [value(rng, each, root, depth - 1) for each in [*items, {}][: rng.randint(0, 3)]]
    if kind == "object":
        declared = schema.get("properties", {})
        names = [n for n in NAMES if n in schema.get("required", ()) or rng.random() < (0.6 if n in declared else 0.2)]
        other = schema.get("additionalProperties")
        return {name: value(rng, declared.get(name, other), root, depth - 1) for name in names}
    classes = {"null": [type(None)], "boolean": [bool], "integer": [int], "number": [int, float], "string": [str]}
    return rng.choice([each for each in SCALARS if type(each) in classes[kind]])


class _Builder:
    def __init__(self, rng, draft):
        self.rng = rng
        self.draft = draft

    def schema(self, depth):
        rng = self.rng
        kind = rng.choice(["integer", "number", "string", "any"] + ["object", "object", "array", "choice"] * depth)
        if kind == "choice":
            return {rng.choice(["anyOf", "oneOf", "allOf"]): [self.schema(depth - 1) for _ in range(rng.randint(1, 3))]}
        found = {} if kind == "any" else {"type": kind}
        if kind == "object":
            found["properties"] = {name: self.inner(depth) for name in rng.sample(NAMES, rng.randint(0, 3))}
            if rng.random() < 0.2:
                found["properties"]["a"], found["required"] = {"const": rng.choice(["a", "b", 1])}, ["a"]
        for _ in range(rng.randint(0, 2)):
            found |= self.keyword(kind, depth)
        return found

    def inner(self, depth):
        choice = self.rng.random()
        if choice < 0.15:
            return {"$ref": self.rng.choice(["#", "#/definitions/d"])}
        return choice < 0.2 if choice < 0.25 else self.schema(max(depth - 1, 0))

    def keyword(self, kind, depth):
        rng, is_old = self.rng, self.draft == DRAFTS[0]
        size, name = rng.randint(0, 3), rng.choice(NAMES)
        inner, plain = lambda: self.inner(depth), lambda: self.schema(max(depth - 1, 0))
        bounds = ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"]
        general = [
            lambda: {"type": rng.sample(TYPES, rng.randint(1, 3))},
            lambda: {"enum": rng.sample(SCALARS, rng.randint(1, 4))},
            lambda: {"const": rng.choice(SCALARS)},
            lambda: {"not": plain()},
            lambda: {"if": plain(), rng.choice(["then", "else"]): plain()},
            lambda: {rng.choice(["anyOf", "oneOf"]): [plain(), plain()]},
        ]
        numbers = [
            lambda: {rng.choice(bounds): rng.choice([0, 1, 1.5, 2, 3])},
            lambda: {rng.choice(bounds): size},
            lambda: {"multipleOf": rng.choice([0.5, 1, 2, 3, 4])},
        ]
        own = {
            "integer": numbers,
            "number": numbers,
            "string": [
                lambda: {rng.choice(["minLength", "maxLength"]): size},
                lambda: {"pattern": rng.choice(["^a", "b"])},
            ],
            "array": [
                lambda: {rng.choice(["minItems", "maxItems"]): size},
                lambda: {"items": {"allOf": [inner()]}},  # jsonschema fails on a boolean next to additionalItems
                lambda: {"items" if is_old else "prefixItems": [inner(), inner()][: rng.randint(1, 2)]},
                lambda: {"additionalItems" if is_old else "unevaluatedItems": rng.choice([False, inner()])},
                lambda: {"uniqueItems": rng.random() < 0.7},
                lambda: {"contains": inner()},
            ],
            "object": [
                lambda: {"required": rng.sample(NAMES, rng.randint(1, 2))},
                lambda: {"additionalProperties": False},
                lambda: {"additionalProperties": inner()},
                lambda: {"unevaluatedProperties": rng.choice([False, inner()])},
                lambda: {"patternProperties": {rng.choice(["^x", "[ax]"]): inner()}},
                lambda: {rng.choice(["minProperties", "maxProperties"]): size},
                lambda: {"propertyNames": {"maxLength": size}},
                lambda: {"dependencies" if is_old else "dependentRequired": {name: rng.sample(NAMES, 1)}},
                lambda: {"dependencies" if is_old else "dependentSchemas": {name: {"required": rng.sample(NAMES, 1)}}},
            ],
        }.get(kind)
        return rng.choice(own if own and rng.random() < 0.85 else general)()

    def edit(self, schema):
        rng, choice = self.rng, self.rng.random()
        keys = [key for key in schema if key not in ("$schema", "definitions")]
        options = schema.get("anyOf") or schema.get("oneOf") or schema.get("allOf")
        if choice < 0.25 and keys:
            del schema[rng.choice(keys)]
        elif choice < 0.6 and "properties" in schema:
            schema["properties"][rng.choice(NAMES)] = self.inner(1)
        elif choice < 0.8 and options:
            options.insert(rng.randint(0, len(options)), self.schema(1))
        else:
            schema |= self.keyword(str(schema.get("type")), 1)


def _schemas(schema):
    if isinstance(schema, list):
        for each in schema:
            yield from _schemas(each)
    elif isinstance(schema, dict):
        yield schema
        for key, each in schema.items():
            if key in ("properties", "patternProperties", "definitions", "dependentSchemas"):
                yield from _schemas(list(each.values()))
            elif key not in ("dependencies", "dependentRequired"):
                yield from _schemas(each)
