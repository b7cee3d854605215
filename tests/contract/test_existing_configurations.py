"""Configurations as they are written for Kafka admit and refuse the same clients on both brokers."""

import ssl
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.serialization import pkcs12

from odradek.dev.ports import free_ports
from odradek.network.client.connection import Connection
from odradek.network.client.security import client_security
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.support import commands, wire
from tests.support.certificates import PASSWORD, Authority, Identity, keytool, of_listener, server_settings
from tests.support.cluster import CLOCK, HOST, ROOT, Cluster
from tests.support.polling import eventually
from tests.support.providers import PROVIDERS
from tests.support.sasl import OAUTH_MODULE, PLAIN_MODULE, jaas
from tests.support.token_server import AUDIENCE, ISSUER, TokenServer

STORES = ("SIGNEDP12", "SIGNEDJKS", "SELFP12", "SELFJKS", "IMPORTEDP12")
PROTOCOLS = {
    **dict.fromkeys(("PROVIDED", "EXPANDED", "TOKENS"), "SASL_PLAINTEXT"),
    **dict.fromkeys(STORES, "SSL"),
    "SCRAM": "SASL_SSL",
}
SECRETS = {"env": "from-the-environment", "file": "from-a-file", "dir": "from-a-directory", "ann": "from-a-property"}
INPUTS = ROOT / "tests/golden/inputs"
OAUTH = "org.apache.kafka.common.security.oauthbearer"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    """Key stores, secrets and an identity provider whose certificate the system does not trust."""
    folder = tmp_path_factory.mktemp("configuration")
    authority = Authority()
    own = authority.issue("broker")
    stores = {name: folder / name for name in STORES}
    own.pkcs12_file(stores["SIGNEDP12"])
    own.jks_file(stores["SIGNEDJKS"])
    own.pkcs12_file(stores["IMPORTEDP12"])
    ca = authority.pem_file(folder / "ca.pem")
    keytool("-importcert", "-alias", "ca", "-file", ca, "-noprompt", *store_options(stores["IMPORTEDP12"]))
    keytool("-genkeypair", "-keyalg", "EC", "-dname", "CN=self", *store_options(stores["SELFP12"]))
    key, certificate, _ = pkcs12.load_key_and_certificates(stores["SELFP12"].read_bytes(), PASSWORD.encode())
    self_signed = Identity(key, certificate, certificate)
    self_signed.jks_file(stores["SELFJKS"])

    (folder / "secrets.properties").write_text(f"password={SECRETS['file']}\n")
    (folder / "password").write_text(SECRETS["dir"])
    (folder / "jaas.conf").write_text(
        f'expanded.KafkaServer {{ {PLAIN_MODULE} required user_ann="${{ann.password}}"; }};\nClient {{}};\n'
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(own.pem_file(folder / "issuer.pem"))
    issuer = TokenServer({}, context)
    yield SimpleNamespace(
        folder=folder, authority=authority, own=own, self_signed=self_signed, stores=stores, issuer=issuer
    )
    issuer.close()


def store_options(path):
    return "-keystore", path, "-storetype", "PKCS12", "-storepass", PASSWORD


def settings_of(world):
    folder = world.folder
    placeholders = {
        "user_env": "${env:ADMIN_PASSWORD}",
        "user_file": f"${{file:{folder}/secrets.properties:password}}",
        "user_dir": f"${{dir:{folder}:password}}",
    }
    trust = f'ssl.truststore.type="PEM" ssl.truststore.location="{folder}/ca.pem"'
    settings = {
        **PROVIDERS,
        "config.providers.file.param.allowed.paths": str(folder),
        "config.providers.env.param.allowlist.pattern": "ADMIN_.*|DATA",
        "log.dirs": "${env:DATA}",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.provided.plain.sasl.jaas.config": jaas("PLAIN", **placeholders),
        "listener.name.tokens.sasl.enabled.mechanisms": "OAUTHBEARER",
        **of_listener(
            "tokens.oauthbearer",
            {
                "sasl.jaas.config": f'{OAUTH_MODULE} required unsecuredLoginStringClaim_sub="x" {trust};',
                "sasl.server.callback.handler.class": f"{OAUTH}.OAuthBearerValidatorCallbackHandler  ",
                "sasl.oauthbearer.jwks.endpoint.url": world.issuer.jwks_url,
                "sasl.oauthbearer.expected.audience": AUDIENCE,
                "sasl.oauthbearer.expected.issuer": ISSUER,
            },
        ),
        **of_listener("scram", server_settings(world.own, world.authority, folder / "scram")),
        "listener.name.scram.sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.scram.scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512"),
    }
    for name, path in world.stores.items():
        store = {"location": str(path), "password": PASSWORD, "type": "JKS" if name.endswith("JKS") else "PKCS12"}
        both = {f"ssl.{kind}store.{key}": value for kind in ("key", "trust") for key, value in store.items()}
        settings |= of_listener(name, {**both, "ssl.client.auth": "required"})
    return settings


@pytest.fixture(scope="module", params=["odradek", "kafka"])
def broker(request, zookeeper, tmp_path_factory, world):
    name = f"existing-{request.param}"
    cluster = Cluster([request.param], tmp_path_factory.mktemp(name), f"{zookeeper}/{name}", settings_of(world))
    (made,) = cluster.brokers
    made.ports = dict(zip(PROTOCOLS, free_ports(len(PROTOCOLS)), strict=True))
    made.settings["listeners"] += "".join(f",{name}://{HOST}:{port}" for name, port in made.ports.items())
    made.settings["listener.security.protocol.map"] = ",".join(
        map(":".join, {**PROTOCOLS, "PLAINTEXT": "PLAINTEXT"}.items())
    )
    made.environment = {
        "DATA": str(made.data),
        "ADMIN_PASSWORD": SECRETS["env"],
        "JAVA_TOOL_OPTIONS": f"-Djava.security.auth.login.config={world.folder}/jaas.conf "
        f"-Dann.password={SECRETS['ann']} -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={world.issuer.jwks_url}",
    }
    try:
        cluster.start()
        yield made
    finally:
        cluster.kill()


def admits(broker, listener, properties):
    wrap = client_security({"security.protocol": PROTOCOLS[listener], **properties}, CLOCK)
    try:
        with Connection(HOST, broker.ports[listener], "existing", CLOCK, wrap=wrap) as connection:
            return bool(connection.call(MetadataRequest(topics=[]), 9).brokers)
    except (ConnectionFailed, ProtocolError):
        return False


def plain(user, password):
    return {"sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("PLAIN", username=user, password=password)}


def test_providers_supply_passwords_and_directories(broker):
    for user in ("env", "file", "dir"):
        assert admits(broker, "PROVIDED", plain(user, SECRETS[user]))
    assert not admits(broker, "PROVIDED", plain("env", "${env:ADMIN_PASSWORD}"))
    assert (broker.data / "meta.properties").exists()


def test_a_jaas_file_expands_system_properties(broker):
    assert admits(broker, "EXPANDED", plain("ann", SECRETS["ann"]))
    assert not admits(broker, "EXPANDED", plain("ann", "${ann.password}"))


def test_provided_secrets_are_neither_described_nor_logged(broker):
    resource = DescribeConfigsResource(resource_type=4, resource_name="0", configuration_keys=None)
    (result,) = wire.call(broker, DescribeConfigsRequest(resources=[resource], include_synonyms=True), 4).results
    assert {each.name: each.value for each in result.configs}["log.dirs"] == str(broker.data)
    shown = repr(result) + broker.log_file.read_text()
    assert [user for user in ("env", "file", "dir") if SECRETS[user] in shown] == []


@pytest.mark.parametrize("broker", ["odradek"], indirect=True)
@pytest.mark.parametrize("resource", ["0", ""])
def test_a_dynamic_config_reads_no_file(broker, world, resource):
    placeholder = f"${{file:{world.folder}/secrets.properties:password}}"
    for name, value in (("log.cleaner.threads", placeholder), ("plugin.key", placeholder), ("config.providers", "a")):
        change = AlterConfigsResource(
            resource_type=4, resource_name=resource, configs=[AlterableConfig(name=name, value=value)]
        )
        (response,) = wire.call(broker, IncrementalAlterConfigsRequest(resources=[change]), 1).responses
        assert ErrorCode.of(response.error_code) is ErrorCode.INVALID_REQUEST
        assert (
            response.error_message
            == f"{name}: config providers and placeholders can only be used in the broker's properties file"
        )


@pytest.mark.parametrize(
    ("listener", "admitted"),
    [
        ("SIGNEDP12", ["own"]),
        ("SIGNEDJKS", ["own"]),
        ("SELFP12", ["self-signed"]),
        ("SELFJKS", ["self-signed"]),
        ("IMPORTEDP12", ["own", "same authority"]),
    ],
)
def test_a_key_store_as_trust_store(broker, world, listener, admitted):
    clients = {
        "own": world.own,
        "same authority": world.authority.issue("other"),
        "self-signed": world.self_signed,
        "stranger": Authority("Other").issue("broker"),
    }

    def properties(identity):
        return {
            "ssl.truststore.location": str(world.stores[listener]),
            "ssl.truststore.password": PASSWORD,
            "ssl.endpoint.identification.algorithm": "",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.key": identity.key_pem(),
            "ssl.keystore.certificate.chain": identity.chain_pem,
        }

    assert [name for name, each in clients.items() if admits(broker, listener, properties(each))] == admitted


def test_signing_keys_and_claims_follow_the_settings_of_the_mechanism(broker, world, tmp_path):
    def token(**claims):
        file = tmp_path / "token"
        file.write_text(world.issuer.token("ann", **claims))
        return {
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.jaas.config": jaas("OAUTHBEARER"),
            "sasl.login.callback.handler.class": f"{OAUTH}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": file.as_uri(),
        }

    assert admits(broker, "TOKENS", token())
    assert not admits(broker, "TOKENS", token(iss="https://other"))
    assert not admits(broker, "TOKENS", token(aud="other"))


@pytest.mark.parametrize("broker", ["odradek"], indirect=True)
def test_commands_read_client_files_as_people_save_them(broker, world, monkeypatch, tmp_path):
    monkeypatch.chdir(world.folder)
    password = tmp_path / "password"
    password.write_text("example-pw\r\n", "utf-16")
    made = commands.run("users", "set", "demo", "-b", broker.address, "--password-file", str(password))
    assert made.code == 0, made.err

    def listed(file, **environment):
        server = f"{HOST}:{broker.ports['SCRAM']}"
        return commands.run("topics", "list", "-b", server, "--command-config", str(file), environment=environment)

    eventually(lambda: listed(INPUTS / "bom-client.properties").code == 0, "the new user")
    for form in ("latin1", "utf16", "spaces", "kcat"):
        done = listed(INPUTS / f"{form}-client.properties")
        assert done.code == 0, (form, done.err)
    provided = tmp_path / "provided.properties"
    text = (INPUTS / "spaces-client.properties").read_text().replace("example-pw", "${env:PW}")
    provided.write_text(text + "".join(f"{name}={value}\n" for name, value in PROVIDERS.items()))
    assert listed(provided, PW="example-pw").code == 0
    assert "authentication with SCRAM-SHA-512 failed" in listed(provided, PW="guessed").err
    assert "${env:PW} cannot be resolved" in listed(provided).err
