"""What mkdocs is told beyond mkdocs.yml: pages that live at the root of the repository, where people look for them."""

from __future__ import annotations

import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel

ROOT = Path(__file__).resolve().parents[1]
PAGES = {"contributing.md": "CONTRIBUTING.md", "changelog.md": "CHANGELOG.md", "reporting.md": "SECURITY.md"}
MOVED = {"operations/lost-data-directory.md": "replacing-a-broker.md"}
"""Earlier pages, and the page beside each that has its content."""


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the pages; links from them into `docs/` lose that part."""
    for name, source in PAGES.items():
        text = (ROOT / source).read_text(encoding="utf-8")
        files.append(File.generated(config, name, content=re.sub(r"\]\((?:\./)?docs/", "](", text)))
    for name, target in MOVED.items():
        content = f"# Moved\n\nThis page is now part of [{target}]({target}).\n"
        files.append(File.generated(config, name, content=content, inclusion=InclusionLevel.NOT_IN_NAV))
    return files
