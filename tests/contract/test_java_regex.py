"""Translated patterns find and replace what Java's do."""

import random

import pytest
from py4j.protocol import Py4JError
from pyspark.errors import PySparkException

from odradek.network.inputs.java_regex import PatternError, compile_java, replace
from tests.contract.test_principal_names import jvm  # noqa: F401

pytestmark = pytest.mark.system

ATOMS = r"""
    a B é ٣ , = - . .* .*? \w \W \d \D \s \S \h \v \b \B ^ $ \A \z \Z \n \r \x41 \x{e9} \u00e9 \0101 \cJ \Qa.\E \. ] }
    \p{Alpha} \P{Alpha} \p{Alnum} \p{Punct} \p{Lower} \p{L} \p{Lu} \pL \p{IsLetter} \p{javaLowerCase} \p{Nd}
    [a-c] [^a-c] [^,] []a] [a-] [\w&&[^a]] [a-z&&[^b]&&[a-c]] [^a[B]] [a[^\d]] [\p{L}\d] [^\P{Lower}] [\Q-]\E] [[:a:]]
    (a) (a|B) (\w+) (?<n>.) (?:a|) (?i:b) (?=a) (?!a) (?<=a) (?>a*) (.)\1 (?<k>\w)\k<k> (?i) (?-i) (?s) (?m) |
""".split()  # noqa: SIM905
QUANTIFIERS = ["", "", "", "", "*", "+", "?", "*?", "++", "{2}", "{1,2}"]
TEXT = ["a", "a", "A", "b", "B", "é", "É", "٣", "1", ",", "=", " ", ".", "-", "]", "\n", "\r\n", "\x85"]


def test_generated_patterns(jvm):  # noqa: F811
    rng = random.Random(30)
    compared = 0
    for _ in range(1200):
        pattern = "".join(rng.choice(ATOMS) + rng.choice(QUANTIFIERS) for _ in range(rng.randint(1, 3)))
        text = "".join(rng.choices(TEXT, k=24))
        replacement = rng.choice(["<$0>", "<$0>", "<$1>", "$10\\$", "${n}"])
        try:
            theirs = jvm.java.util.regex.Pattern.compile(pattern).matcher(text).replaceAll(replacement)
        except (Py4JError, PySparkException):  # once Spark has run in this process, it wraps Java's exceptions
            theirs = None
        try:
            ours = replace(compile_java(pattern), text, replacement)
        except PatternError:
            continue
        compared += 1
        assert ours == theirs, (pattern, text, replacement)
    assert compared > 600
