"""The manual's folders match its navigation, and every path that leads into it exists."""

import re
from pathlib import Path

from tests.site.page_index import SECTIONS, pages_of
from tests.site.test_site import FOLDERS
from tests.support.paths import ROOT

DOCS = ROOT / "docs"
BINARY = {".png", ".pyc", ".so"}


def test_each_section_has_a_folder_of_its_own():
    folders = [sorted({Path(page).parent.name for page in pages_of(entries)}) for entries in SECTIONS.values()]
    assert sorted(folders) == sorted([each.name] for each in DOCS.iterdir() if any(each.glob("*.md")))


def test_only_the_index_lies_outside_the_folders():
    assert {page.name for page in DOCS.glob("*.md")} == {"README.md"}


def test_the_readme_has_at_most_140_lines_and_begins_with_running_and_testing():
    lines = (ROOT / "README.md").read_text(encoding="utf-8").splitlines()
    assert len(lines) <= 140
    assert [line.split()[:2] for line in lines if line.startswith("    ")][:2] == [["make", "run"], ["make", "test"]]


def test_the_readme_names_each_package_and_links_to_the_index():
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    linked = [each.name for each in (ROOT / "odradek").iterdir() if each.is_symlink()]
    assert sorted(re.findall(r"^\| \[`(\w+)/`\]\(\1\) \|", readme, re.MULTILINE)) == sorted([*linked, "odradek"])
    assert "(docs/README.md)" in readme


def test_the_readme_names_each_folder_of_each_package():
    rows = re.findall(r"^\| \[`(\w+)/`\].*\|(.*)\|$", (ROOT / "README.md").read_text(encoding="utf-8"), re.MULTILINE)
    assert rows
    for package, cell in rows:
        folders = {each.parent for each in (ROOT / package).glob("*/__init__.py")}
        assert set(re.findall(r"`([a-z_]+)`", cell)) == {each.name for each in folders if not each.is_symlink()}


def test_a_newcomer_has_at_most_2500_words_to_read():
    pages = [DOCS / "development" / name for name in ("architecture.md", "tour.md")]
    assert sum(len(page.read_text(encoding="utf-8").split()) for page in pages) <= 2500


def test_every_path_into_the_manual_leads_to_a_current_page():
    """In messages, docstrings, comments and pages, written as one string or joined from several."""
    files = [*ROOT.glob("*.md"), *ROOT.glob("*.py"), *ROOT.glob("*.toml"), ROOT / "Makefile"]
    files += [file for folder in FOLDERS for file in (ROOT / folder).rglob("*") if file.suffix not in BINARY]
    named = set()
    for file in filter(Path.is_file, files):
        text = file.read_text(encoding="utf-8", errors="replace")
        text = re.sub(r'(?:ROOT / "docs"|DOCS)((?: / "[^"]*")+)', lambda m: "docs" + re.sub('[ "]', "", m[1]), text)
        named |= {(str(file.relative_to(ROOT)), path) for path in re.findall(r"(?<![\w/-])docs/([\w/.-]*\w)", text)}
    assert len(named) > 100
    assert {(file, path) for file, path in named if not (DOCS / path).exists()} == set()
