"""YAML for `--output yaml`, which must mean the same as the JSON to readers of YAML 1.1 and 1.2."""

from __future__ import annotations

import math
import re

import yaml

from odradek.cli.terminal.table import escaped_json
from odradek.network.inputs.json_text import RoundedFloat

# PyYAML quotes only what it would misread itself, and so not `1e3`, `0o17` or `y`.
_PLAIN = re.compile(r"(?!(?:null|true|false|y|n|nan|inf)$)[a-z_][a-z0-9_./-]*", re.IGNORECASE | re.ASCII)
_NUMBER = re.compile(r"(-?\d+)(\.\d+)?(?:e([+-])?(\d+))?", re.IGNORECASE)


class _Dumper(yaml.SafeDumper):
    """Writes values as JSON has them. PyYAML's dumper in C is faster, but is absent where libyaml is."""

    def represent_data(self, data: object) -> yaml.Node:
        """A node without tags or aliases, with text for keys and for all other types."""
        match data:
            case dict():
                return self.represent_mapping(self.DEFAULT_MAPPING_TAG, [(str(key), data[key]) for key in data])
            case list() | tuple():
                return self.represent_sequence(self.DEFAULT_SEQUENCE_TAG, data)
            case None:
                return self.represent_none(data)
            case bool():
                return self.represent_bool(data)
            case int():
                return self.represent_int(int(data))
            case RoundedFloat() if math.isfinite(data):
                return self.represent_scalar("tag:yaml.org,2002:float", _NUMBER.sub(_with_point_and_sign, data.text))
            case float():
                return self.represent_float(float(data))
        text = str(data)
        if _PLAIN.fullmatch(text):
            return self.represent_str(text)
        return self.represent_scalar(self.DEFAULT_SCALAR_TAG, text, '"')


def _with_point_and_sign(number: re.Match[str]) -> str:
    """Write a number with a point and a signed exponent, because YAML 1.1 reads `1e7` as a text."""
    whole, fraction, sign, exponent = number.groups()
    return f"{whole}{fraction or '.0'}" + (f"e{sign or '+'}{exponent}" if exponent else "")


def to_yaml(value: object) -> str:
    """A document of block style that ends with a line break, and has no character that controls a terminal."""
    return escaped_json(yaml.dump(value, Dumper=_Dumper, allow_unicode=True, width=math.inf))
