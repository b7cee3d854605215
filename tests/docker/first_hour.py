"""docs/start/compose.md, word for word, in a fresh clone of the last commit.

It is a suite of its own, because it needs the ports of docker/.env, and no other engine may run beside its engines.
"""

import json
import re
import shutil
import urllib.request

import pytest
from confluent_kafka.admin import AdminClient

from odradek.dev.ports import is_listening
from tests.docker.engine import EngineUnavailableError
from tests.docker.stand_ins import COMPOSE, engine_with_stand_ins
from tests.support.compose import VARIABLES
from tests.support.paths import ROOT
from tests.support.prerequisites import unavailable

pytestmark = pytest.mark.timeout(3600)
BLOCK = re.compile(r"(?:Save this as `([^`]*)`:\n\n)?```\w+\n(.*?)```(?:\n\n```text\n(.*?)```)?", re.DOTALL)
PORTS = [int(port) for name, port in VARIABLES.items() if re.match("PORT_|CONSOLE_PORT_|REGISTRY_PORT", name)]


class Clone:
    def __init__(self, engine, root):
        """As Git for Windows leaves it, but with CRLF even in the files that .gitattributes protects."""
        self.engine, self.root = engine, root
        engine.run("git", "clone", "--no-checkout", "-c", "core.symlinks=false", str(ROOT), str(root))
        (root / ".git" / "info" / "attributes").write_text("* text=auto eol=crlf\n")
        self.shell("git checkout HEAD -- . && chmod -x docker/*.py")
        assert b"\r\n" in (root / "docker" / ".env").read_bytes()
        assert (root / "odradek" / "broker").is_file()

    def shell(self, script, shown=""):
        """The script must print each line of `shown`, in which `...` stands for any text."""
        done = self.engine.run("bash", "-e", "-o", "pipefail", "-c", script, cwd=self.root, timeout_s=1800)
        printed = [" ".join(line.split()) for line in (done.stdout + done.stderr).splitlines()]
        for line in shown.splitlines():
            pattern = re.escape(" ".join(line.split())).replace(re.escape("..."), ".*")
            assert any(re.fullmatch(pattern, each) for each in printed), (line, printed)
        return done.stdout


@pytest.fixture(scope="module", params=COMPOSE)
def engine(request, tmp_path_factory):
    if taken := [port for port in PORTS if is_listening("127.0.0.1", port)]:
        unavailable(f"the ports {taken} are in use")
    directory = tmp_path_factory.mktemp("d")
    try:
        with engine_with_stand_ins(request.param, directory) as own:
            assert ("snapshotter" in own.run("docker", "info").stdout) == (request.param == "current")
            own.environment = {name: value for name, value in own.environment.items() if name not in VARIABLES}
            yield own
    except EngineUnavailableError as error:
        unavailable(f"no containers here: {error}")
    shutil.rmtree(directory / "data")


@pytest.fixture
def clone(engine, tmp_path):
    made = Clone(engine, tmp_path / "my clone")
    yield made
    made.shell("docker compose down --volumes")


def shown_records(console, topic):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{console}api/session", timeout=60) as answer:
        headers = {"x-odradek-token": json.load(answer)["token"], "content-type": "application/json"}
    question = json.dumps({"topic": topic, "start": "first"}).encode()
    with opener.open(urllib.request.Request(f"{console}api/records", question, headers), timeout=60) as answer:
        return json.load(answer)["records"]


def test_the_page(clone):
    page = (clone.root / "docs/start/compose.md").read_text()

    def printed():
        for name, text, shown in BLOCK.findall(page):
            if name:
                (clone.root / name).parent.mkdir(exist_ok=True)
                (clone.root / name).write_text(text)
            else:
                yield clone.shell(text, shown)

    steps = printed()
    next(steps)
    brokers = AdminClient({"bootstrap.servers": "127.0.0.1:9092"}).list_topics(timeout=60).brokers.values()
    assert sorted((each.host, each.port) for each in brokers) == [("127.0.0.1", 9092 + n) for n in range(3)]
    compiled = "from odradek.platform.compiled import is_compiled; assert is_compiled()"
    assert clone.shell(f"docker compose exec broker-0 python -c '{compiled}'") == ""
    assert next(steps) == "Created topic greetings.\nhello\n"
    assert {"PartitionCount:", "hello", "hola", "readers"} <= set(next(steps).split())
    next(steps)
    [order] = shown_records(re.search("<(http.*?)>", page)[1], "orders")
    assert re.search(r"item\W+apples", str(order)), order
    next(steps)
    assert "num.partitions=6" in clone.shell("docker compose exec broker-2 cat /tmp/odradek/effective.properties")
    assert clone.shell("git status --porcelain docker/server.properties") == ""
    assert next(steps).endswith("delivered\n")
    assert "greetings" in next(steps)
    assert {"hello", "hola", "bonjour"} <= set(re.findall(r"(\w+)\|", next(steps)))
    clone.shell("docker compose run --rm --entrypoint touch spark output-of-a-job")
    next(steps)
    assert clone.shell("docker ps --all --quiet") == ""

    # The file in docker/, which the Makefile runs, finds the same data.
    again = "cd docker; docker compose up --wait >&2; docker compose exec broker-1 odradek consume greetings -e"
    assert sorted(clone.shell(again).split()) == ["bonjour", "hello", "hola"]
    assert len(list(steps)) == 1
    assert clone.shell("docker ps --all --quiet; docker volume ls --quiet") == ""


def test_ten_builds_in_a_row(clone):
    for _ in range(10):
        clone.shell("docker compose build")
    assert len(clone.shell("docker images --format '{{.Repository}}' 'odradek-broker-*'").split()) == 3
