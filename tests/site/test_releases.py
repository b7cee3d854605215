"""Releases have ordered numbers, one table maps them to commits, and this tree is newer than all of them."""

import re

from packaging.version import Version

from odradek.network.version import VERSION
from tests.operations.pages import page_text
from tests.site.test_site import DOCS, PAGES
from tests.support.paths import ROOT
from tests.support.releases import RELEASES

TABLE = DOCS / "operations" / "upgrading.md"
_ROW = r"^\| ([\d.]+) \| ([\d-]+) \| `([0-9a-f]{7})` \| `(\S+)` \|$"
NUMBERS, DATES, COMMITS, REPORTED = zip(*re.findall(_ROW, TABLE.read_text(encoding="utf-8"), re.MULTILINE), strict=True)


def test_the_table_lists_the_releases_of_the_upgrade_tests_in_order():
    assert list(COMMITS) == RELEASES
    assert list(NUMBERS) == sorted(set(NUMBERS), key=Version)


def test_pip_orders_this_tree_after_every_release():
    assert Version(VERSION) > max(map(Version, (*NUMBERS, *REPORTED)))


def test_the_images_have_the_version_of_the_package():
    assert f"ODRADEK_VERSION={VERSION}" in (ROOT / "docker" / ".env").read_text(encoding="utf-8").splitlines()


def test_the_changelog_has_a_section_for_each_release():
    headings = re.findall(r"^## (.*)", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert headings[:0:-1] == [f"{number} ({date})" for number, date in zip(NUMBERS, DATES, strict=True)]


def test_only_the_table_names_a_release_by_its_commit():
    named = [(page, found) for page in PAGES for found in re.findall("|".join(COMMITS), page.read_text("utf-8"))]
    assert named == [(TABLE, commit) for commit in COMMITS]


def test_an_upgrade_installs_only_while_the_broker_is_stopped():
    steps = re.findall(r"systemctl \w+ odradek|pip install --upgrade", page_text("upgrading.md", "Upgrading"))
    assert steps == ["systemctl stop odradek", "pip install --upgrade", "systemctl start odradek"]


def test_a_restore_names_the_first_release_that_reads_its_mark_before_it_starts_brokers():
    page = (DOCS / "operations" / "lost-zookeeper.md").read_text()
    assert "0.6.0" in re.search(r"odradek cluster mark-restored(.*?)systemctl start odradek", page, re.DOTALL)[1]
