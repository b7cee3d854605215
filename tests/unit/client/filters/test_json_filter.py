"""The filter on a JSON field."""

import pytest

from odradek.client.filters.json_filter import JsonFilter, NotJson

VALUE = """{"id": 1234567890123456789, "price": 0.10, "long": "9007199254740993", "twice": 1, "twice": 2, "ok": true,
    "none": null, "a.b": {"c d": "x=y"}, "who": {"city": "K\\u00f6ln"}, "items": [{"n": 1}, {"n": 30}], "one": 1}"""
MATCHING = """id = 1234567890123456789
id>1234567890123456788
id ~ 56789
price == 1e-1
price != 0.10000000000000001
long = 9007199254740993
long = "9007199254740993"
twice = 1
twice = 2
ok = true
none = null
none
["a.b"]["c d"] = x=y
$.who.city = Köln
who.city < L
who != 1
items[1].n >= 30
items[*].n < 4"""
OTHERS = """id = 1234567890123456788
id = "1234567890123456789"
id = 1e99999999999999999999
long = 9007199254740992
ok = 1
one = true
ok > false
ok = "true"
absent
absent != 1
absent = null
a.b
who.city = köln
who[0]
items.n
items[0].n = 30
items[2]"""


@pytest.mark.parametrize("text", [*MATCHING.splitlines(), *OTHERS.splitlines()])
def test_a_condition(text):
    assert JsonFilter(text).matches(VALUE) == (text in MATCHING.splitlines())


@pytest.mark.parametrize("value", ["", "id", '{"id": 1', "[" * 100_000], ids=range(4))
def test_a_text_that_is_not_json_is_not_judged(value):
    with pytest.raises(NotJson):
        JsonFilter("id").matches(value)


def test_a_string_has_no_fields():
    assert not JsonFilter("id").matches('"id"')


@pytest.mark.parametrize("text", ["= 1", "id =", "id 1", "a..b", "a[", "a[-1]", 'a = "open', '["\\x"]'])
def test_a_malformed_filter_is_refused(text):
    with pytest.raises(ValueError, match="JSON field filter"):
        JsonFilter(text)


@pytest.mark.parametrize(
    ("operator", "operand"),
    [
        ("= ", "1 and b = 2"),
        ("!= ", "x OR b ~ y"),
        ("> ", "1&&a<5"),
        ("= ", "1 || a = 2"),
        ("= ", "'open'"),
        ("=", "~ son"),
        ("<", "> 1"),
        ("==", "= 1"),
        (">", "="),
    ],
)
def test_the_syntax_of_other_query_languages_is_not_taken_for_text(operator, operand):
    with pytest.raises(ValueError, match="double quotes"):
        JsonFilter(f"a {operator}{operand}")
    assert JsonFilter(f'a = "{operand}"').matches(f'{{"a": "{operand}"}}')


@pytest.mark.parametrize("operand", ["Tom and Jerry", "O'Brien", "'t Hooft", "<b>", "YQ==", "a=1&b=2"])
def test_plain_text_needs_no_quotes(operand):
    assert JsonFilter(f"a = {operand}").matches(f'{{"a": "{operand}"}}')


@pytest.mark.parametrize("text", ["price > .05", "price = .1", "one = +1", "one = 01", "one >= 1.", "long > .5"])
def test_a_number_needs_no_strict_form(text):
    assert JsonFilter(text).matches(VALUE)


@pytest.mark.parametrize("text", ["one > 999,5", "one = 1,000", "one != $1", "long = 5 EUR", "one < abc", "who < 5%"])
def test_a_number_is_not_compared_with_text(text):
    with pytest.raises(ValueError, match="cannot compare numbers"):
        JsonFilter(text).matches(VALUE)


@pytest.mark.parametrize(
    ("text", "value", "matches"),
    [
        ("= $999", "$999", True),
        ("= 01067", "01067", True),
        ("= 01067", "1067", False),
        ("> 2026-01-31", "2026-02-01", True),
        (">= 1.2.3", "1.2.4", True),
    ],
)
def test_text_with_digits_remains_text(text, value, matches):
    assert JsonFilter(f"a {text}").matches(f'{{"a": "{value}"}}') == matches
