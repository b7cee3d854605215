"""Hooks of mkdocs: the site includes the pages that live at the root of the repository, where people look for them."""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
PAGES = {
    "development/contributing.md": "CONTRIBUTING.md",
    "development/reporting.md": "SECURITY.md",
    "reference/changelog.md": "CHANGELOG.md",
}
"""Pages of the site, and the file at the root that each shows."""
MOVED = {
    "monitoring/dashboards.md": "metrics.md",
    "operations/hung-disks.md": "storage-recovery.md",
    "operations/lost-data-directory.md": "replacing-a-broker.md",
    "operations/replacing-a-disk.md": "storage-recovery.md",
    "operations/tiered-recovery.md": "storage-recovery.md",
    "operations/unclean-shutdown.md": "storage-recovery.md",
}
"""Earlier pages, and the page beside each that has its content."""


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the pages of `PAGES` and `MOVED`."""
    for name, source in PAGES.items():
        files.append(File.generated(config, name, content=(ROOT / source).read_text(encoding="utf-8")))
    for name, target in MOVED.items():
        content = f"# Moved\n\nThis page is now part of [{target}]({target}).\n"
        files.append(File.generated(config, name, content=content, inclusion=InclusionLevel.NOT_IN_NAV))
    return files


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Translate links between files of the repository into links between pages of the site."""
    name = page.file.src_uri
    folder = posixpath.dirname(PAGES.get(name, f"docs/{name}"))
    shown_as = {source: each for each, source in PAGES.items()}

    def translated(link: re.Match[str]) -> str:
        file = posixpath.normpath(posixpath.join(folder, link[1]))
        target = shown_as.get(file, file.removeprefix("docs/"))
        return f"]({posixpath.relpath(target, posixpath.dirname(name) or '.')}"

    return re.sub(r"\]\(([\w./-]+\.md)(?=[#)])", translated, markdown)
