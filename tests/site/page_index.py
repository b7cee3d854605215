"""The page index: `nav` in mkdocs.yml, and the table that docs/README.md derives from it."""

import os
import re
import runpy

import yaml

from tests.support.paths import ROOT

INDEX = ROOT / "docs" / "README.md"
CONFIG = yaml.safe_load((ROOT / "mkdocs.yml").read_text(encoding="utf-8"))
SECTIONS = {title: entries for each in CONFIG["nav"][1:] for title, entries in each.items()}


def pages_of(entries):
    """The path below docs/ of each page, including those of subsections."""
    for entry in entries:
        [target] = entry.values()
        yield from [target] if isinstance(target, str) else pages_of(target)


def current_index():
    """The text of `INDEX` with a current table. A subsection is one link, to its first page."""
    at_root = runpy.run_path(str(ROOT / "docs" / "hooks.py"))["PAGES"]

    def link(entry):
        [title], first = entry, next(pages_of([entry]))
        return f"[{title}]({os.path.relpath(ROOT / at_root.get(first, f'docs/{first}'), INDEX.parent)})"

    rows = [[title, ", ".join(map(link, entries))] for title, entries in SECTIONS.items()]
    return with_table(INDEX, ["Section", "Pages"], rows)


def with_table(page, columns, rows):
    """Return the text of a page, with new rows in the table that has these columns."""
    titles, *lines = (f"| {' | '.join(row)} |\n" for row in [columns, *rows])
    head = f"{titles}|{'---|' * len(columns)}\n"
    text, found = re.subn(rf"{re.escape(head)}(?:\|.*\n)*", head + "".join(lines), page.read_text(encoding="utf-8"))
    assert found == 1, f"{page} needs one table with the columns {columns}"
    return text
