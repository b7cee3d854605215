"""The programs of the previous release's manual, after `pip install --upgrade` from it."""

import contextlib
import json
import re
import zipfile

import pytest

from odradek import Cluster
from odradek.dev.ports import free_ports
from odradek.network.version import VERSION
from odradek.platform.children.child import ManagedProcess
from tests.installation.environments import Environment, write
from tests.site.test_start import ADDRESS
from tests.support.polling import eventually
from tests.support.releases import EMBEDDED_RELEASE, RELEASES, source_of

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return source_of(RELEASES[-1], tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def upgraded(release, wheel, tmp_path_factory):
    environment = Environment(tmp_path_factory.mktemp("upgraded"))
    upgrade(environment, release, wheel)
    return environment


def upgrade(environment, release, requirement):
    environment.install(release)
    assert environment.run("odradek", "--version") != f"odradek, version {VERSION}"
    environment.install("--upgrade", requirement)
    assert environment.run("odradek", "--version") == f"odradek, version {VERSION}"


def examples(page, language="python"):
    return re.findall(rf"```{language}\n(.*?)```", page.read_text(), re.DOTALL)


@contextlib.contextmanager
def dev_cluster(environment, directory, *options):
    """Runs `odradek dev` on free ports. Yields a shell in `directory` whose commands find it, and its status."""
    own = {"XDG_STATE_HOME": str(directory), "XDG_CONFIG_HOME": str(directory)}
    own |= {"ODRADEK_DISK_WARNING": "101", "ODRADEK_DISK_CRITICAL": "101"}

    def shell(script, *arguments):
        return environment.run("bash", "-e", "-o", "pipefail", "-c", script, "-", *arguments, cwd=directory, **own)

    try:
        shell('odradek dev --detach --port 0 "$@"', *options)
        [status] = json.loads(shell("odradek dev status --json"))
        yield shell, status
    finally:
        shell("odradek dev stop --all")


@pytest.mark.parametrize(
    ("commit", "target"), [(EMBEDDED_RELEASE, "wheel"), (RELEASES[-2], "wheel"), (RELEASES[-1], "git_url")]
)
def test_an_upgrade_leaves_no_old_module(request, environment, wheel, tmp_path, commit, target):
    upgrade(environment, source_of(commit, tmp_path / "release"), request.getfixturevalue(target))
    found = {str(path.relative_to(environment.site_packages)) for path in environment.site_packages.rglob("*.py")}
    with zipfile.ZipFile(wheel) as archive:
        assert found == {name for name in archive.namelist() if name.endswith(".py")}


def test_the_imports_of_all_pages(release, upgraded):
    text = "".join(page.read_text() for page in release.rglob("*.md"))
    lines = set(re.findall(r"^ *(from odradek\S* import .*)", text, re.MULTILINE))
    assert "from odradek.spark_jobs.source import register" in lines
    upgraded.evaluate("\n".join(lines))


def test_the_python_examples(release, upgraded):
    [program] = examples(release / "docs" / "start" / "python.md")
    assert "9 orders after a broker" in upgraded.evaluate(program)


def test_the_testcontainers_example(release, upgraded):
    [program] = examples(next(release.glob("docs/**/testcontainers.md")))
    [port] = free_ports(1)
    assert upgraded.evaluate(program.replace("19093", str(port)) + "print(kafka.status)") == "exited"


def test_the_pytest_examples(release, upgraded, tmp_path):
    tests = "".join(examples(release / "docs" / "start" / "pytest.md"))
    shown = upgraded.run(upgraded.python, "-m", "pytest", cwd=write(tmp_path, {"test_it.py": tests}))
    assert f" {tests.count('def test_')} passed" in shown


@pytest.mark.timeout(900)
def test_the_spark_examples(release, upgraded, tmp_path):
    [program] = examples(release / "docs" / "start" / "spark.md")
    overview = release / "docs" / "spark" / "README.md"
    register = "".join(each for each in examples(overview) if "import register" in each and "builder" not in each)
    assert "register(spark)" in program + register
    with Cluster(data_dir=tmp_path / "data") as cluster:
        upgraded.run("sh", "-c", f"seq 1 1000 | odradek produce clicks -b {cluster.bootstrap_servers}")
        program = f"{program}{register}print(clicks.count())".replace(ADDRESS, cluster.bootstrap_servers)
        shown = upgraded.evaluate(program, JDK_JAVA_OPTIONS="-XX:TieredStopAtLevel=1")
    assert shown.splitlines()[-1] == "1000"


def test_the_examples_of_the_readme(release, upgraded, tmp_path):
    pages = ("README.md", "docs/start/install.md", "docs/start/pytest.md")
    program, test, *_ = (each for page in pages for each in examples(release / page) if "spark" not in each)
    test = test.partition("\n\n\n@pytest.mark")[0]
    upgraded.evaluate(program)
    files = {"test_it.py": f"from confluent_kafka import Producer\n{test}"}
    assert "1 passed" in upgraded.run(upgraded.python, "-m", "pytest", cwd=write(tmp_path, files))


def test_the_schema_examples(release, upgraded, tmp_path):
    page = release / "docs" / "start" / "schemas.md"
    _, *steps, _ = examples(page, "sh")
    [test], [program] = examples(page), examples(release / "docs" / "registry" / "README.md")
    with dev_cluster(upgraded, tmp_path) as (shell, status):
        assert upgraded.evaluate(program.replace("http://127.0.0.1:8081", status["schema_registry"])) == "1"
        shown = shell("".join(steps))
    assert set("".join(examples(page, "text")).splitlines()) <= set(shown.splitlines())
    assert "1 passed" in upgraded.run(upgraded.python, "-m", "pytest", cwd=write(tmp_path, {"test_it.py": test}))


def test_the_work_queue_example(release, upgraded, tmp_path):
    page = release / "docs" / "start" / "work-queue.md"
    [commands], [program] = examples(page, "sh"), examples(page)
    with dev_cluster(upgraded, tmp_path) as (shell, status):
        shell(commands)
        command = [str(upgraded.python), "-c", program.replace(ADDRESS, status["bootstrap_servers"])]
        worker = ManagedProcess("worker", command, tmp_path / "worker.log")
        try:
            eventually(lambda: {"16", "25"} <= set(worker.log_tail().split()), worker.log_tail)
            eventually(lambda: shell("odradek consume dlq.jobs --from-beginning -e") == "six")
        finally:
            worker.kill()


def test_the_command_line_examples(release, upgraded, tmp_path):
    page = (release / "docs" / "start" / "command-line.md").read_text()
    tour = page.partition("From the shell:")[2].partition("## One broker by itself")[0]
    shown = ""
    with dev_cluster(upgraded, tmp_path, "--brokers", "4") as (shell, _):
        for line in re.findall(r"^    (.*)", tour, re.MULTILINE):
            if "repeat until complete" in line:
                eventually(lambda: shell('if eval "$1" >&2; then echo complete; fi', line))  # noqa: B023
            else:
                shown += f"{shell(line)}\n"
    assert {"Created topic orders.", "alice\t3 apples", "bob\ta pear"} <= set(shown.splitlines())


def test_the_security_example(release, upgraded, tmp_path):
    [program] = examples(release / "docs" / "security" / "README.md")
    with dev_cluster(upgraded, tmp_path, "--secure", "--data-dir", "dev"):
        assert upgraded.evaluate(program, cwd=tmp_path) == "b'three apples'"
