"""Placeholders are resolved within the allow-lists or refused, and resolved values stay out of messages."""

import pickle

import pytest

from odradek.broker.config.dynamic.view import ConfigView
from odradek.broker.config.honoured import warnings
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.log.files.properties_text import parse_properties
from odradek.network.config_providers import ProviderError, has_placeholder, resolve
from odradek.network.sasl.jaas import JaasError, format_module, parse_single
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.connection import connection_options
from odradek.spark_jobs.options.read import ReadOptions
from tests.support.providers import PACKAGE, PROVIDERS

BROKER = {"zookeeper.connect": "127.0.0.1:1", **PROVIDERS}


@pytest.fixture
def secrets(tmp_path):
    for name in ("open", "open-not"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "app.properties").write_text("pw = s3cret\r\nnested=${env:HOME}\r\n", "utf-8-sig")
        (tmp_path / name / "token").write_text("s3cret\n")
    (tmp_path / "open/bad.properties").write_text("pw=s3cret\\u12")
    return tmp_path


def resolved(text, secrets, environment=None, **more):
    limits = {
        "config.providers.env.param.allowlist.pattern": r"APP_\p{Upper}+",
        "config.providers.file.param.allowed.paths": f"{secrets}/open",
        "config.providers.dir.param.allowed.paths": f"{secrets}/open",
    }
    environment = {"APP_PW": "s3cret", "APP_EMPTY": "", "OTHER": "s3cret", **(environment or {})}
    given = {**PROVIDERS, **limits, **more, "key": text.replace("@", str(secrets))}
    return resolve(given, parse_properties, environment)["key"]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("${env:APP_PW}", "s3cret"),
        ("${env::APP_PW}", "s3cret"),
        ("a${env:APP_EMPTY}b${env:APP_PW}c", "abs3cretc"),
        ("${file:@/open/app.properties:pw}", "s3cret"),
        ("${file:@/open/app.properties:nested}", "${env:HOME}"),
        ("${dir:@/open:token}", "s3cret"),
        ("${name} $x {a:b} ${a:b", "${name} $x {a:b} ${a:b"),
    ],
)
def test_placeholders_are_replaced(secrets, text, value):
    assert resolved(text, secrets) == value


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("${vault:s3cret}", "provider is not in config.providers"),
        ("${env:APP_UNSET}", "is not set"),
        ("${env:OTHER}", "does not match config.providers.env.param.allowlist.pattern"),
        ("${env:path:APP_PW}", "takes no path"),
        ("${file:pw}", "needs a path"),
        ("${file:@/open/app.properties:other}", "no such key"),
        ("${file:@/open/none:pw}", "No such file"),
        ("${file:@/open/bad.properties:pw}", "malformed"),
        ("${file:@/open-not/app.properties:pw}", "not in config.providers.file.param.allowed.paths"),
        ("${file:@/open/../open-not/app.properties:pw}", "not in config.providers.file.param.allowed.paths"),
        ("${dir:@/open-not:token}", "not in config.providers.dir.param.allowed.paths"),
        ("${dir:@/open:../open-not/token}", "no such file"),
        ("${dir:@/open:@/open-not/token}", "no such file"),
    ],
)
def test_an_unresolved_placeholder_is_an_error(secrets, text, reason):
    with pytest.raises(ProviderError, match=f"^key.*{reason}") as raised:
        resolved(text, secrets)
    assert "s3cret" not in str(raised.value)


def test_provider_classes_are_checked(secrets):
    with pytest.raises(ProviderError, match=r"config\.providers\.env\.class is com\.example\.Vault; supported"):
        resolved("${env:APP_PW}", secrets, **{"config.providers.env.class": "com.example.Vault"})
    only_files = {"KAFKA_OPTS": f"-Dorg.apache.kafka.automatic.config.providers={PACKAGE}.FileConfigProvider"}
    with pytest.raises(ProviderError, match="EnvVarConfigProvider is not allowed"):
        resolved("${env:APP_PW}", secrets, only_files)


def test_a_generated_login_module_has_no_placeholder():
    options = {"password": 'a${env:HOME}"\\\n'}
    text = format_module("Module", options)
    assert not has_placeholder(text)
    assert parse_single(text).options == options


@pytest.mark.parametrize("keep", [False, True])
def test_a_generated_login_module_quotes_names_and_keeps_placeholders_on_request(keep):
    options = {"user_a@b.example": "${env:HOME}", 'user_"x y': "z"}
    text = format_module("Module", options, keep_placeholders=keep)
    assert has_placeholder(text) == keep
    assert parse_single(text).options == options


def test_a_broker_resolves_once_and_describes_no_secret(monkeypatch):
    monkeypatch.setenv("SECRET", "s3cret${a:b}")
    monkeypatch.setenv("ID", "7")
    given = {
        "broker.id": "${env:ID}",
        "ssl.key.password": "${env:SECRET}",
        "plugin.key": "${env:SECRET}",
        "sasl.oauthbearer.jwks.endpoint.url": "https://127.0.0.1/keys?token=${env:SECRET}",
    }
    config = KafkaConfig(BROKER | given)
    assert (config.broker_id, config["node.id"]) == (7, 7)
    assert config.with_listeners({})["ssl.key.password"] == "s3cret${a:b}"
    assert "s3cret" not in repr(ConfigView(config).broker_entries())
    assert list(warnings(BROKER)) == []


def test_an_invalid_resolved_value_is_not_shown(monkeypatch):
    monkeypatch.setenv("SECRET", "s3cret")
    with pytest.raises(ConfigError, match=r"Invalid value \$\{env:SECRET\} for configuration num.partitions") as raised:
        KafkaConfig(BROKER | {"num.partitions": "${env:SECRET}"})
    assert "s3cret" not in str(raised.value)


def test_a_placeholder_is_never_a_directory_name():
    with pytest.raises(ConfigError, match=r"^log\.dirs has a placeholder"):
        KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "log.dirs": "${env:DATA}"})


@pytest.mark.parametrize("stored", [{"listener.name.a.ssl.key.password": "${env:HOME}"}, {"config.providers": "env"}])
def test_dynamic_configs_in_zookeeper_are_not_resolved(stored):
    with pytest.raises(ConfigError, match="only be used in the broker's properties file"):
        KafkaConfig(BROKER).use_dynamic(stored, {})


def test_spark_resolves_where_it_connects(monkeypatch):
    given = {
        **{f"kafka.{name}": value for name, value in PROVIDERS.items()},
        "kafka.bootstrap.servers": "${env:SERVERS}",
        "kafka.security.protocol": "SASL_PLAINTEXT",
        "kafka.sasl.mechanism": "PLAIN",
        "kafka.sasl.jaas.config": 'Module required username="ann" password="${env:SECRET}";',
    }
    monkeypatch.setenv("SERVERS", "127.0.0.1:1")
    with pytest.raises(OptionError, match=r"kafka\.sasl\.jaas\.config: \$\{env:SECRET\} cannot be resolved"):
        ReadOptions.parse({**given, "subscribe": "a"}, streaming=False)
    monkeypatch.setenv("SECRET", "s3cret")
    options = ReadOptions.parse({**given, "subscribe": "a"}, streaming=False)
    assert options.bootstrap_servers == "127.0.0.1:1"
    assert b"s3cret" not in pickle.dumps(options)
    assert connection_options(given) == given


def test_a_secret_that_breaks_its_quotes_is_not_shown(secrets):
    text = resolved('a.LoginModule required password="${env:APP_PW}";', secrets, {"APP_PW": 'x";s3cret y'})
    with pytest.raises(JaasError) as raised:
        parse_single(text)
    assert "s3cret" not in str(raised.value)
