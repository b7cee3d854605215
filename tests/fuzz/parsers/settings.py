"""Structured settings and credentials: listeners, JAAS files, PEM, tokens and Spark's JSON options."""

import base64
from ctypes import c_int32
from importlib.metadata import distribution

from odradek.broker.config.cross_checks import parse_ip_overrides
from odradek.broker.config.listeners import parse_endpoints, parse_protocol_map
from odradek.network.sasl import jaas
from odradek.network.sasl.scram_credential import ScramCredential
from odradek.network.sasl.unsecured_token import UnsecuredValidator
from odradek.network.tls.stores import pem_certificates
from odradek.spark_jobs.options import read
from tests.fuzz.parsers.documents import document
from tests.fuzz.parsers.stored import int64
from tests.fuzz.parsers.texts import jaas_config
from tests.spark import connector


def listeners(draw):
    """A line with the protocol map, then the listeners."""
    protocols = draw.sentence(["A", ":", "SSL", ",", "b", ":", "plaintext"], " ,:")
    tokens = []
    for name in draw.sample("aB", draw.randint(1, 2)):
        host = draw.pick("", "h-1.example", "127.0.0.1", "[::1]", "[fe80::1%lo]")
        tokens += [",", name, "://", host, ":", str(draw.number(draw.pick(0, 9092, 9093)))]
    return protocols + b"\n" + draw.sentence(tokens[1:], " ,:/[]-+_é")


def read_listeners(data):
    protocols, text = data.decode().split("\n")
    found = parse_endpoints("listeners", text, parse_protocol_map(protocols), unique_ports=True)
    return [(each.listener_name, each.host, each.port, each.security_protocol) for each in found]


def connection_limits(draw):
    return draw.sentence(["h", ":", str(draw.number(5)), ",", draw.pick("h", "::1", "127.0.0.1"), ":", "0"], " ,:+_")


def read_connection_limits(data):
    return parse_ip_overrides(data.decode())


def jaas_file(draw):
    draw.rate /= 3
    data = b""
    for name in draw.sample(["KafkaServer", "Client"], 2):
        data += draw.sentence([name, " ", "{", "\n"], '{};"') + b"\n".join(draw.several(lambda: jaas_config(draw), 2))
        data += draw.sentence([" ", "}", ";", "\n"], '{};"')
    return data if draw.wrong() else data.replace(b"'", b'"')


def read_jaas_file(data):
    return list(map(tuple, jaas.parse_file(data.decode()).get("KafkaServer", [])))


def pem(draw):
    """Only one block is a certificate: both sides skip a block that they do not recognize."""
    space = draw.pick("\n", "\r\n", " ")
    tokens = [draw.pick("", "subject=CN = a\n")]
    for label in draw.sample(["CERTIFICATE", "PRIVATE KEY"], 2):
        body = base64.encodebytes(b"0" + draw.blob()).decode().replace("\n", space)
        tokens += ["-----", "BEGIN", " ", label, "-----", space, body, "-----", "END", " ", label, "-----", space]
    return draw.sentence(tokens, " \n-=:A")


def read_pem(data):
    return pem_certificates(data.decode())


def unsecured_jwt(draw):
    claims = {"sub": "alice", "iat": 1000, "exp": draw.pick(1001, 2000.5), "scope": draw.pick("a", ["a", "b", " "])}
    header, body = (base64.urlsafe_b64encode(document([each], draw)).decode() for each in ({"alg": "none"}, claims))
    return draw.sentence([header.rstrip("="), ".", body.rstrip("="), "."], ".=+ A")


def read_unsecured_jwt(data):
    token = UnsecuredValidator({}).validate(data.decode(), 1_000_000)
    return token.principal, token.expires_ms, sorted(token.scope)


def scram_credential(draw):
    tokens = []
    for name in draw.sample(["salt", "stored_key", "server_key"], 3):
        tokens += [name, "=", base64.b64encode(draw.blob()).decode(), ","]
    return draw.sentence([*tokens, "iterations", "=", str(draw.number(4096))], " ,=_+A")


def read_scram_credential(data):
    found = ScramCredential.from_text(data.decode())
    return found.salt, found.stored_key, found.server_key, found.iterations


def spark_jars():
    connector.require()
    return [*connector.jars(), distribution("pyspark").locate_file("pyspark/jars/*")]


def spark_offsets(draw):
    partition = draw.sentence([str(draw.number(7))], [*" +\u00b2\u0663", "9" * 5000]).decode()
    return document([{"a": {"0": 23, "1": -1}, "b": {partition: -2}}], draw)


def read_spark_offsets(data):
    found = read._by_partition(data.decode(), "startingOffsets")
    return {f"{topic}-{partition}": int64(offset) for (topic, partition), offset in found.items()}


def spark_assignment(draw):
    return document([{"a": [0, 1, 1], "b": [4]}], draw)


def read_spark_assignment(data):
    """Spark drops the excess bits of a number."""
    found = read._assignment(data.decode())
    return sorted({f"{topic}-{c_int32(n).value}" for topic, numbers in found.items() for n in numbers})
