"""Keys that cannot be honoured are refused if they decide who gets in, and otherwise warned about."""

import pytest

from odradek.broker.config.honoured import check_honoured, warnings
from odradek.broker.config.keys.definition import ConfigError
from odradek.network.client.librdkafka_keys import with_java_keys
from odradek.network.client.security import client_security
from tests.support.cluster import CLOCK


@pytest.mark.parametrize(
    "name",
    [
        "ssl.trustmanager.algorithm",
        "listener.name.a.ssl.keymanager.algorithm",
        "sasl.server.callback.handler.class",
        "listener.name.a.sasl.server.callback.handler.class",
    ],
)
def test_refused(name):
    with pytest.raises(ConfigError, match=f"^{name} is set, but cannot be honoured"):
        check_honoured(name, "com.example.Custom")


@pytest.mark.parametrize(
    ("name", "value", "warning"),
    [
        ("ssl.trustmanager.algorithm", "SunX509 ", "is not honoured"),
        ("listener.name.INTERNAL.ssl.client.auth", "required", "must be in lower case"),
        ("listener.name.a.sasl.jaas.config", "Module required;", "without the prefix"),
    ],
)
def test_warned_about(name, value, warning):
    check_honoured(name, value)
    (line,) = warnings({name: value})
    assert warning in line


@pytest.mark.parametrize(
    "name", ["ssl.engine.factory.class", "security.providers", "sasl.login.class", "ssl.crl.location"]
)
def test_a_client_setting_that_would_be_ignored_is_refused(name):
    with pytest.raises(ValueError, match=f"^{name}: "):
        client_security(with_java_keys({"security.protocol": "SSL", name: "x"}), CLOCK)
