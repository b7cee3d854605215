"""The schema registry of a client file."""

import click
import pytest

from odradek.cli.connection.client import bootstrap_option
from odradek.cli.records.schema_options import decoders, decoding_options
from odradek.cli.schemas.registry_options import chosen_registry, client_file_option, registry_options
from odradek.client.errors import CommandError

OWN, OTHER = "http://127.0.0.1:1", "http://127.0.0.1:2"
FILE = f"schema.registry.url={OWN}/\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=me:se:cret\n"
SASL = "sasl.mechanism=PLAIN\nsasl.username=me\nsasl.password=se:cret\n"


@pytest.fixture(autouse=True)
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("SCHEMA_REGISTRY", "REGISTRY_USER", "REGISTRY_PASSWORD", "REGISTRY_CA", "COMMAND_CONFIG"):
        monkeypatch.delenv(f"ODRADEK_{name}", raising=False)
    (tmp_path / "client").write_text(FILE)
    return tmp_path / "client"


def with_brokers(arguments="", action=lambda: chosen_registry("it")):
    command = click.command("c")(bootstrap_option(decoding_options(lambda bootstrap_server: action())))
    return command.main(f"-b 127.0.0.1:3 -F client {arguments}".split(), standalone_mode=False)


def without_brokers(arguments=""):
    command = registry_options(client_file_option(lambda: chosen_registry("it", has_brokers=False)), "")
    return click.command("c")(command).main(f"-F client {arguments}".split(), standalone_mode=False)


def facts(registry):
    return registry.url, registry.user, registry.password


@pytest.mark.parametrize("run", [with_brokers, without_brokers])
@pytest.mark.parametrize(
    "text",
    [
        FILE,
        f"schema.registry.url={OWN}\nschema.registry.basic.auth.user.info=me:se:cret\n",
        "schema.registry.url=http://me:se%3Acret@127.0.0.1:1\n",
        f"schema.registry.url={OWN}\nbasic.auth.credentials.source=SASL_INHERIT\n{SASL}",
    ],
)
def test_the_registry_and_its_login(file, run, text, capsys):
    file.write_text(text)
    assert facts(run()) == facts(run(f"--schema-registry {OWN}")) == (OWN, "me", "se:cret")
    assert capsys.readouterr().err == ""


def test_it_turns_no_decoding_on():
    assert with_brokers(action=decoders) == (None, None)


@pytest.mark.parametrize("run", [with_brokers, without_brokers])
def test_the_login_goes_to_no_other_registry(run, monkeypatch):
    for place in (OTHER, f"{OWN},{OTHER}", f"{OWN}0", f"{OWN}/other"):
        assert facts(run(f"--schema-registry {place}")) == (place, None, None)
    assert facts(with_brokers(f"-X schema.registry.url={OTHER}")) == (OTHER, None, None)
    assert facts(with_brokers(f"--schema-registry {OTHER} -X basic.auth.user.info=a:b")) == (OTHER, "a", "b")
    monkeypatch.setenv("ODRADEK_SCHEMA_REGISTRY", OTHER)
    assert facts(run()) == (OTHER, None, None)


def test_a_user_who_is_named_comes_first(monkeypatch):
    monkeypatch.setenv("ODRADEK_REGISTRY_PASSWORD", "yours")
    assert facts(with_brokers()) == (OWN, "me", "se:cret")
    assert facts(with_brokers("--registry-user you")) == (OWN, "you", "yours")


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("basic.auth.user.info=secret", "must be USER:PASSWORD"),
        ("basic.auth.credentials.source=SASL_INHERIT", "needs a SASL user"),
        ("schema.registry.ssl.truststore.location=a.jks", "must be a PEM file"),
    ],
)
def test_mistakes(file, line, message):
    file.write_text(f"{FILE}{line}\n")
    with pytest.raises(CommandError, match=message) as raised:
        with_brokers()
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("login", ["http://me:a/secret", "http://me:a,secret", "http://me:1#secret", "me:secret"])
def test_a_password_that_breaks_its_url_is_not_shown(file, login):
    file.write_text(f"schema.registry.url={login}@127.0.0.1:1\n")
    with pytest.raises(CommandError, match="or give the login as") as raised:
        with_brokers()
    assert "secret" not in str(raised.value)
    assert facts(with_brokers(f"--schema-registry {OTHER}")) == (OTHER, None, None)


def test_a_password_in_the_url_may_have_brackets(file):
    file.write_text("schema.registry.url=http://me:[secret]@127.0.0.1:1\n")
    assert facts(with_brokers()) == (OWN, "me", "[secret]")


def test_a_whole_login_needs_none_of_the_file(file, monkeypatch):
    file.write_text(f"schema.registry.url={OWN}\nbasic.auth.credentials.source=com.example.Vault\n")
    monkeypatch.setenv("ODRADEK_REGISTRY_PASSWORD", "yours")
    assert facts(with_brokers(f"--schema-registry {OWN} --registry-user you")) == (OWN, "you", "yours")


def test_a_spark_job_uses_it_too():
    from odradek.spark_jobs.driver.session import cluster_options
    from odradek.spark_jobs.jobs import registry_options as of_jobs

    job = click.command("j")(cluster_options(of_jobs.registry_options(lambda registry, kafka: facts(registry))))
    words = ["-b", "127.0.0.1:3", "--command-config", "client"]
    assert job.main(words, standalone_mode=False) == (OWN, "me", "se:cret")
    assert job.main([*words, "--schema-registry", OTHER], standalone_mode=False) == (OTHER, None, None)
