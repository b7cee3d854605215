"""A block of the manual loses no data when it is copied into a shell, even if one of its commands fails."""

import re
import subprocess

import pytest

from tests.operations.pages import blocks_in, page_text
from tests.site.test_site import PAGES
from tests.support.paths import ROOT
from tests.support.platforms import linux_only

(GUARDED,) = re.findall(r"```bash\n(.*?)```", (ROOT / "docs/operations/replacing-a-broker.md").read_text(), re.DOTALL)


def test_no_block_removes_files_unguarded_and_only_rehearsals_kill():
    for page in PAGES:
        for section in re.split(r"^##+ ", page.read_text(encoding="utf-8"), flags=re.MULTILINE):
            commands = "\n".join(re.findall(r"^ *```(?s:.*?)```|^    .*", section, re.MULTILINE))
            assert not re.search(r"(?<![\w-])(rm|-delete)\s", commands.replace(GUARDED, "")), page
            assert "systemctl kill" not in commands or section.startswith("Rehearsing"), page


@linux_only("GNU coreutils")
@pytest.mark.parametrize("copy", ["", "cp() { false; }", "cp() { true; }"], ids=["works", "fails", "is incomplete"])
def test_the_backup_and_the_restore_of_zookeeper_keep_what_they_replace(tmp_path, copy):
    live, backup = tmp_path / "var/lib/zookeeper/data", tmp_path / "backup/zookeeper/data"
    for file, text in ((live, "new"), (backup, "old")):
        file.parent.mkdir(parents=True)
        file.write_text(text)
    steps = [line for each in blocks_in(page_text("zookeeper.md", "Backing up and restoring")) for line in each.lines]
    script = "\n".join([copy, "sync() { true; }", *steps]).replace(" /", " ./")
    subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, timeout=60, check=False)
    assert (live.read_text(), backup.read_text()) == ("new", "old" if copy else "new")
    kept = sorted(each.read_text() for each in tmp_path.glob("**/zookeeper.~1~/data"))
    assert kept == ([] if copy else ["new", "old"])


@pytest.mark.parametrize("answer", ["true", "echo orders-0", "[ $1 != topics ]", "[ $1 != log-dirs ]"])
def test_a_brokers_files_are_deleted_only_if_other_brokers_lead_all_partitions(tmp_path, answer):
    replicas = [tmp_path / f"var/lib/odradek/2/{each}/orders-0" for each in "ab"]
    for each in replicas:
        each.mkdir(parents=True)
    script = f"systemctl() {{ true; }}; odradek() {{ {answer}; }}; {GUARDED.replace(' /', ' ./')}"
    subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, timeout=60, check=False)
    assert [each.exists() for each in replicas] == [answer != "true"] * 2
