"""Programs written for the earlier releases, after `pip install --upgrade` from each."""

import ast
import json
import re

import pytest

from _odradek_aliases import PACKAGES
from odradek import Cluster
from odradek.dev.processes import free_ports
from odradek.network.version import VERSION
from odradek.spark_jobs.package import build_zip
from tests.installation.environments import Environment, write
from tests.installation.interface import documented_imports, listed
from tests.site.test_start import ADDRESS
from tests.support.releases import EMBEDDED_RELEASE, KAFKA4_RELEASE, since, source_of

pytestmark = pytest.mark.system

REMOVED = {
    # Guards against top-level names that the wheel does not install.
    "odradek._path:",
    "odradek._path:put_ours_first",
    "spark_jobs.guard:",
    "spark_jobs.guard:ShadowedPackageError",
    "spark_jobs.guard:check_packages",
    # Only tests used these.
    "log.files.meta_properties:ensure_meta_properties",
    "log.files.txn_index:CompletedTransaction",
    "spark_jobs.resolve:check_data_loss",
}
"""Undocumented internals of `EMBEDDED_RELEASE`, which the changelog lists."""

MISSING = """
import json, pkgutil, sys
missing = []
for name, fields in json.load(open(sys.argv[1])).items():
    try:
        found = pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        missing.append(name)
    else:
        if fields and list(getattr(found, "_fields", ())) != fields:
            missing.append(f"{name} with the fields {fields}")
print(json.dumps(missing))
"""

below_odradek = pytest.mark.parametrize("commit", since(KAFKA4_RELEASE), indirect=True, scope="module")


@pytest.fixture(scope="module", params=since(EMBEDDED_RELEASE))
def commit(request):
    return request.param


@pytest.fixture(scope="module")
def release(commit, tmp_path_factory):
    return source_of(commit, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module")
def upgraded(commit, release, wheel, tmp_path_factory):
    environment = Environment(tmp_path_factory.mktemp("upgraded"))
    environment.install(release)
    shown = environment.evaluate("import broker.cli.main as main; print(main.__name__)")
    earlier_names = {EMBEDDED_RELEASE: "broker.cli.main", KAFKA4_RELEASE: "odradek.broker.cli.main"}
    assert shown == earlier_names.get(commit, "odradek.cli.main")
    environment.install("--upgrade", wheel)
    return environment


def released_names(release, packages, prefix=""):
    """`module:` and `module:name` of its functions and classes, each with its fields if it is a named tuple."""
    names = {}
    for file in (file for package in packages for file in (release / package).rglob("*.py") if file == file.resolve()):
        module = ".".join(file.relative_to(release).with_suffix("").parts).removesuffix(".__init__")
        module = module if module.startswith("odradek") else prefix + module
        names[f"{module}:"] = None
        for each in ast.parse(file.read_text()).body:
            if not getattr(each, "name", "_").startswith("_"):
                is_tuple = "NamedTuple" in map(ast.unparse, getattr(each, "bases", ()))
                fields = [part.target.id for part in each.body if isinstance(part, ast.AnnAssign)] if is_tuple else None
                names[f"{module}:{each.name}"] = fields
    return names


def missing(environment, names, tmp_path, **variables):
    (tmp_path / "names.json").write_text(json.dumps(names))
    return set(json.loads(environment.run(environment.python, "-c", MISSING, tmp_path / "names.json", **variables)))


def examples(page):
    return re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)


def test_the_upgrade_leaves_no_old_module(upgraded):
    assert [path for package in PACKAGES for path in (upgraded.site_packages / package).rglob("*.py")] == []
    assert upgraded.run(upgraded.python, "-m", "broker", "--version") == f"odradek, version {VERSION}"


def test_every_module_function_and_class_can_be_imported(commit, release, upgraded, tmp_path):
    names = released_names(release, (*PACKAGES, "odradek"))
    assert len(names) > 3000
    assert any(names.values())
    assert missing(upgraded, names, tmp_path) == (REMOVED if commit == EMBEDDED_RELEASE else set())


@below_odradek
def test_the_names_below_odradek_need_no_aliases(release, upgraded, tmp_path):
    names = released_names(release, (*PACKAGES, "odradek"), "odradek.")
    assert missing(upgraded, names, tmp_path, ODRADEK_NO_ALIASES="1") == set()


@below_odradek
def test_the_zip_for_spark_has_the_names_that_it_had(release, environment, tmp_path):
    names = released_names(release, ("log", "network", "spark_jobs", "timer"), "odradek.")
    build_zip(tmp_path / "odradek.zip")
    assert missing(environment, names, tmp_path, PYTHONPATH=str(tmp_path / "odradek.zip")) == set()


def test_documented_imports_are_in_the_public_interface(release):
    documented = {each for page in release.rglob("*.md") for each in documented_imports(page.read_text())}
    assert any(each.endswith("spark_jobs.source:register") for each in documented)
    assert documented <= listed("import ")


def test_the_python_examples(release, upgraded):
    [program] = examples(release / "docs" / "start" / "python.md")
    assert re.search("9 orders(, all of them)? after a broker", upgraded.evaluate(program))


@below_odradek
def test_the_testcontainers_example(release, upgraded):
    [program] = examples(next(release.glob("docs/**/testcontainers.md")))
    [port] = free_ports(1)
    assert upgraded.evaluate(program.replace("19093", str(port)) + "print(kafka.status)") == "exited"


def test_the_pytest_examples(release, upgraded, tmp_path):
    [tests] = examples(release / "docs" / "start" / "pytest.md")
    assert "3 passed" in upgraded.run(upgraded.python, "-m", "pytest", cwd=write(tmp_path, {"test_it.py": tests}))


@pytest.mark.timeout(900)
def test_the_spark_examples(release, upgraded, tmp_path):
    [program] = examples(release / "docs" / "start" / "spark.md")
    [overview] = [*release.glob("docs/spark.md"), *release.glob("docs/spark/README.md")]
    [register] = [each for each in examples(overview) if "import register" in each]
    with Cluster(data_dir=tmp_path / "data") as cluster:
        upgraded.run("sh", "-c", f"seq 1 1000 | odradek produce clicks -b {cluster.bootstrap_servers}")
        program = f"{program}{register}print(clicks.count())".replace(ADDRESS, cluster.bootstrap_servers)
        shown = upgraded.evaluate(program, JDK_JAVA_OPTIONS="-XX:TieredStopAtLevel=1")
    assert shown.splitlines()[-1] == "1000"
