"""Every documented command of `tests` and `benchmarks` runs in a short form. No figure is judged."""

import re
import shlex
import shutil
import sys

import pytest

from odradek.platform.children.child import ManagedProcess
from tests.reference.kafka import cache_folder
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.prerequisites import require

TIMEOUT_S = 1200
ONE_ROUND = "--quick --warm-up 0 --spare 0"
SHORT_FORMS = {
    "benchmarks.interference.aged": ["--scale 0.01"],
    "benchmarks.latency.catch_up": ["--megabytes 4 --rounds 1"],
    "benchmarks.throughput.backup": [f"{ONE_ROUND} --partitions 10"],
    "benchmarks.throughput.command_line": [ONE_ROUND],
    "benchmarks.throughput.kept_runs": [ONE_ROUND],
    "benchmarks.throughput.migration": ["--quick --only 'large batches, 10 '"],
    "benchmarks.failures.crash": ["--targets odradek --roles leader"],
    "benchmarks.footprint.fresh_clusters": ["--quick --group"],
    "benchmarks.footprint.syncs": ["--partitions 50 --stop-partitions 30"],
    "benchmarks.failures.lost_machine": ["--faults killed --clients librdkafka"],
    "benchmarks.latency.ordinary": ["--quick --sides odradek --clients librdkafka"],
    "benchmarks.failures.many_partitions": ["--partitions 300 --busy 6 --events stops"],
    "benchmarks.failures.planned": ["--rounds 1 --busy 0 --changes elections --clients aiokafka"],
    "benchmarks.spark.typed": ["--quick", "--quick --footprint --format odradek"],
    "tests.campaign": ["--minutes 0.1 --run-seconds 10"],  # test_production.py runs the other profile
    "tests.differential": ["--count 6"],
    "tests.fuzz": ["--frames 200 --files 20 --alone 20"],
    "tests.fuzz.connections": ["--count 50"],
    "tests.fuzz.parsers": ["--cases 5"],
    "tests.installation.interface": [""],
    "tests.peers.franz_go": [""],
    "tests.peers.kazoo": ["-k test_create_ephemeral"],
    "tests.peers.kgo": ["--brokers 1 -run ^TestClient_Produce$"],
    "tests.simulation": ["1 1"],
    "tests.simulation.isolated": ["0 1"],
    "tests.simulation.isolated.mutations": ["no_write_is_held"],
    "tests.simulation.machines": ["0 1"],
    "tests.simulation.operators": ["0 1"],
    "tests.simulation.operators.mutations": ["--seeds 300 no_election_waits_for_the_last_leader"],
    "tests.simulation.planned": ["0 1"],
    "tests.simulation.planned.mutations": ["no_leader_drains"],
    "tests.simulation.power": ["0 1"],
    "tests.simulation.power.mutations": ["a_round_does_not_sync"],
    "tests.simulation.real.drawn_damage": ["0 1"],
    "tests.simulation.real.mutations": ["--seeds 40 an_abort_commits"],
    "tests.simulation.restores": ["0 1"],
    "tests.simulation.restores.mutations": ["an_adopted_log_is_not_compared"],
    "tests.simulation.starts": ["0 1"],
    "tests.simulation.starts.comparison": ["HEAD 0 1"],
    "tests.simulation.tiered": ["0 1"],
    "tests.simulation.tiered.mutations": ["local_retention_does_not_wait_for_the_upload"],
    "tests.site.generated": [""],
    "tests.soak": ["--hours 0.001 --every 5"],  # one sample, because a broker that has just started grows
    "tests.spark.decoders": ["0 1"],
    "tests.spark.differential": ["--count 1 --parallel 1"],
    "tests.spark.histories": ["--first 1 --count 1"],
    "tests.spark.kills": ["--rounds 1"],
    "tests.spark.table_kills": ["--rounds 1 --format delta --store local --mode append"],
    "tests.support.release_data": ["b436027"],
}
"""Arguments by module. A benchmark that is not listed runs with `--quick`."""
NEED_GO = ("tests.peers.franz_go", "tests.peers.kgo")


def documented():
    """The modules that pages run, and those behind `make bench` and `make generate`."""
    text = "\n".join(page.read_text(encoding="utf-8") for page in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")])
    named = re.findall(r"python -m ((?:tests|benchmarks)(?:\.[a-z_]+)+)", text)
    return {*named, "benchmarks.suite", "tests.installation.interface", "tests.site.generated"}


def test_every_documented_command_has_a_short_form():
    assert {module for module in documented() if module.startswith("tests.")} <= SHORT_FORMS.keys()
    assert SHORT_FORMS.keys() <= documented()


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    """A copy of the repository, because some commands write into it."""
    copy = tmp_path_factory.mktemp("commands") / "tree"
    shutil.copytree(ROOT, copy, symlinks=True, ignore=shutil.ignore_patterns(".*", "build", "dist", "__pycache__"))
    (copy / ".git").symlink_to(ROOT / ".git")
    return copy


@pytest.mark.long
@pytest.mark.timeout(TIMEOUT_S + 120)
@pytest.mark.parametrize(
    "command",
    [f"{module} {form}".strip() for module in sorted(documented()) for form in SHORT_FORMS.get(module, ["--quick"])],
)
def test_the_command_succeeds(tree, tmp_path, command):
    if command.startswith(NEED_GO):
        require("go", "golang")
    environment = {"PYTHONPATH": str(tree), "ODRADEK_CACHE": str(cache_folder().absolute())}
    words = [sys.executable, "-m", *shlex.split(command)]
    process = ManagedProcess(command, words, tmp_path / "output", environment=environment, directory=tree)
    try:
        eventually(lambda: not process.is_running, process.log_tail, TIMEOUT_S)
    finally:
        code = process.stop(60)
    assert code == 0, process.log_tail(60)
