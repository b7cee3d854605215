"""Hooks of mkdocs: the site includes the pages that live at the root of the repository, where people look for them."""

from __future__ import annotations

import posixpath
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[1]
PAGES = {
    "development/contributing.md": "CONTRIBUTING.md",
    "development/reporting.md": "SECURITY.md",
    "reference/changelog.md": "CHANGELOG.md",
}
"""Pages of the site, and the file at the root that each shows."""


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the pages of `PAGES`."""
    for name, source in PAGES.items():
        files.append(File.generated(config, name, content=(ROOT / source).read_text(encoding="utf-8")))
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
