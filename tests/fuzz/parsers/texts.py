"""Text formats: configuration and SASL messages."""

import re
import struct

from odradek.broker.security.principal_mapping import PrincipalMapper
from odradek.broker.security.sasl.kerberos_rules import PrincipalRules
from odradek.log.files.properties_text import parse_properties
from odradek.log.java_values import parse_double, trim
from odradek.network.inputs.java_regex import compile_java
from odradek.network.sasl import jaas, scram
from odradek.network.sasl.plain import PlainServer

_SASL_NOISE = [*",= \0\1\n\x7fé", "=2C", "=3D", "=2", "a" * 300]


def properties(draw):
    pieces = ["key", "b", *"=: \t\f#!\n\n\ré\x85", "\r\n", "\\\n", "\\\\", "\\t", "\\ ", "\\u00e9", "\\ud83d\\ude00"]
    tokens = draw.several(lambda: draw.choice(pieces), 20)
    return draw.sentence(tokens, ["\\", "\\u", "\\u+123", "\\u1_23", "\\u 12 ", "\\u0x12", "\\ud800", "\\ufeff"]) + b"z"


def read_properties(data):
    return parse_properties(data.decode())


def double(draw):
    exponent = [draw.pick("", "+", "-"), draw.pick("0", "3", "308", "1024", "99999"), draw.pick("", "f", "D")]
    tokens = draw.pick(["1", ".", "5", "e", *exponent], ["0x", "1f", ".", "8", "p", *exponent], ["NaN"], ["Infinity"])
    return draw.sentence([draw.pick("", "+", "-"), *tokens], [*"_ .-+e\u0663", "inf", "9" * 32_000])


def read_double(data):
    value = parse_double(trim(data.decode()))
    return "NaN" if value != value else struct.pack(">d", value)


def jaas_config(draw):
    tokens = ["a.b.Module", " ", draw.pick("required", "Optional")]
    for _ in range(draw.randrange(4)):
        quote = draw.pick('"', '"', "'")
        text = draw.several(lambda: draw.pick("pw", " ", "é", "\\n", "\\101", "\\477", "\\\\", '\\"', ";", "//"))
        tokens += [draw.pick(" ", "\n", " /* c */ ", " // c\n"), draw.pick("user", "user_a-1", "$k"), "="]
        tokens += draw.pick([quote, *text, quote], ["true"])
    data = draw.sentence([*tokens, ";"], [*"\"'\\=;/*#@-.1 \n\ré\U0001f600", "/*", "*/"])
    # In Java a lone slash at the end of a line comments out the next line too; in Odradek it does not.
    return re.sub(rb"/(?=[\r\n])", b"/ ", data)


def read_jaas(data):
    return tuple(jaas.parse_single(data.decode()))


def plain(draw):
    return draw.damaged(draw.sentence([draw.pick("", "alice"), "\0", "alice", "\0", "secret"], _SASL_NOISE))


def read_plain(data):
    server = PlainServer(lambda user, password: password == "secret")
    server.evaluate(data)
    return server.authorization_id


_SCRAM = (
    (scram._CLIENT_FIRST, "n|,|a=al|,|n=|al|=2C|,|r=|nonce", ("name", "nonce"), ()),
    (scram._SERVER_FIRST, "r=|nonce|,|s=|c2Fs|dA|==|,|i=|4096", ("nonce",), ("salt",)),
    (scram._CLIENT_FINAL, "c=|biws|,|r=|nonce|,x=y|,|p=|cHJv|b2Y|=", ("nonce",), ("channel", "proof")),
    (scram._SERVER_FINAL, "v=|c2ln|bg|==", (), ("signature",)),
)


def scram_message(draw):
    """The first byte selects the step of the exchange."""
    step = draw.randrange(len(_SCRAM))
    extension = draw.pick([], [",", "tokenauth", "=", "true"])
    return bytes([step]) + draw.sentence(_SCRAM[step][1].split("|") + extension, _SASL_NOISE)


def read_scram(data):
    pattern, _, texts, encoded = _SCRAM[data[0]]
    found = scram._match(pattern, data[1:], "empty base64 field" if re.search(rb"\b[cspv]=(,|$)", data) else "")
    return [found[name] for name in texts] + [scram._decoded(found[name]) for name in encoded]


def oauthbearer(draw):
    tokens = [
        "n",
        ",",
        draw.pick("", "a=al"),
        ",",
        "\1",
        "auth",
        "=",
        draw.pick("Bearer", "bearer"),
        " ",
        "a.b-_.",
        "\1",
    ]
    return draw.sentence([*tokens, *draw.pick([], ["trace", "=", "x y", "\1"]), "\1"], _SASL_NOISE)


def ssl_rules(draw):
    """Patterns are anchored: Kafka replaces every match in the name, Odradek the whole name once."""
    rule = [
        "RULE:",
        draw.pick("^CN=(.*?),OU=(.*)$", "^CN=([A-z]+).*", "^(.*)"),
        "/",
        draw.pick("$1", "$2@$1", "x"),
        "/",
    ]
    return draw.sentence([*rule, draw.pick("", "L", "U"), *draw.pick([], [",", "DEFAULT"])], [*"/, \n$(L", "\\/"])


def map_subject(data):
    return PrincipalMapper(data.decode()).name("CN=Alice,OU=sre")


def kerberos_rule(draw):
    rule = ["RULE:", "[", "2", ":", draw.pick("$1", "$1@$0", "$2-$1"), "]", *draw.pick([], ["(", ".*a.*", ")"])]
    rule += draw.pick([], ["s/", draw.pick("@.*", "a", "(f)"), "/", draw.pick("", "x"), "/", draw.pick("", "g")])
    return draw.sentence([*rule, draw.pick("", "/L", "/U")], [*"/ $(", "$1", "$9"])


def map_principal(data):
    return PrincipalRules("EXAMPLE", [data.decode()]).short_name("Kafka/host@EXAMPLE")


def topic_pattern(draw):
    """A line of topic names, then the pattern."""
    atoms = r"a b . \. \d \w \p{Alpha} \P{Lower} \Qa.\E \x61 [,a,-,z,] [,^,a,] [,a-z,&&,[^b],] (,a,|,1,) (?i:,a,)"
    atoms += " (?i:,[^a],) (?-i:,[a],)"
    tokens = [draw.pick("", "", "(?i)", "(?i-s)")]
    for _ in range(draw.randint(1, 3)):
        tokens += [*draw.choice(atoms.split()).split(","), draw.pick("", "", "*", "+", "?", "*+", "{1,2}")]
    names = " ".join("".join(draw.choices("aabA1.-", k=draw.randint(1, 3))) for _ in range(30))
    return f"{names}\n".encode() + draw.sentence(tokens, [*"\\[](){^$", "{99999999999}", "(" * 2000])


def match_topics(data):
    names, pattern = data.decode().split("\n")
    return list(filter(compile_java(pattern).fullmatch, names.split()))
