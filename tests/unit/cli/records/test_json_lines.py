"""The lines of `odradek produce --input json`."""

import json

import pytest

from odradek.cli.records.produce_input import BadLine, parse_json


def parse(encode=None, **fields):
    return parse_json(json.dumps(fields).encode(), encode, encode)


def with_schema(value):
    return b"encoded " + json.dumps(value).encode()


@pytest.mark.parametrize("encode", [None, with_schema])
def test_an_undecoded_record_is_sent_as_it_was_stored(encode):
    assert parse(encode, key="k", value={"base64": "AP8="}, undecoded=True) == (b"k", b"\0\xff", (), None, None)


def test_a_decoded_record_is_encoded():
    assert parse(with_schema, value="a", undecoded=False)[1] == b'encoded "a"'


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"undecoded": "no"}, 'has an "undecoded" that is not true or false'),
        ({"value": {"base64": "not base64!"}}, 'has a value whose "base64" is not valid base64 text'),
        ({"key": {"base64": 1}}, 'has a key whose "base64" is not valid base64 text'),
        ({"headers": [{"key": "h", "value": {"base64": "é"}}]}, 'has a header value whose "base64" is not valid'),
        ({"value": "\ud800"}, "has a value that is not Unicode text"),
        ({"timestamp": 1798324648.5}, "has a timestamp that is not an integer number of milliseconds"),
    ],
)
def test_a_bad_field_is_named(fields, message):
    with pytest.raises(BadLine, match=message):
        parse(**{"value": "a", **fields})


KCAT = b'{"topic":"t","partition":2,"offset":0,"tstype":"create","ts":17,"broker":0,%b}'


@pytest.mark.parametrize(
    ("fields", "record"),
    [
        (
            b'"headers":["a","1","b",null,"a",""],"key":null,"payload":""',
            (None, b"", (("a", b"1"), ("b", None), ("a", b""))),
        ),
        (b'"key":"","payload":null', (b"", None, ())),
        (b'"key":"\xff","payload":"\\u0000\xfe\xc3\xa9"', (b"\xff", b"\0\xfe\xc3\xa9", ())),
        (b'"key":null,"payload":"\xed\xb2\x80"', (None, b"\xed\xb2\x80", ())),
        (b'"key":null,"value_schema_id":1,"payload":{"n": 1.10}', (None, b'{"n": 1.10}', ())),
    ],
)
def test_a_line_of_kcat(fields, record):
    assert parse_json(KCAT % fields) == (*record, 17, 2)


def test_the_json_in_a_line_of_kcat_is_encoded():
    line = KCAT % b'"key":"k","payload":"{\\"n\\": 1}"'
    assert parse_json(line, with_schema, with_schema)[:2] == (b'encoded "k"', b'encoded {"n": 1}')


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (KCAT % b'"payload":null,"payload_error":"truncated"', "has the field 'payload_error'"),
        (KCAT % b'"headers":["a"],"payload":""', "has headers that are not a list of names and values"),
        (b'{"value": "\xff"}', "is not valid JSON"),
        (b'{"payload": "a"}', "use --input json-values"),
    ],
)
def test_what_is_not_a_record_of_kcat(line, message):
    with pytest.raises(BadLine, match=message):
        parse_json(line)
