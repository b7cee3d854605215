"""Reads the commands of a page in docs/operations, and the machines on which the page says to run them."""

import re
from dataclasses import dataclass

from tests.support.paths import ROOT

_BLOCK = re.compile(r"(^```(?s:.*?)^```\n|(?:^    .*\n)+)", re.MULTILINE)
_PLACE = re.compile(r"^## |\*\*(?:\d\. )?On (each machine|machines? \d(?:(?:,| and) \d)*)", re.MULTILINE)


@dataclass(frozen=True)
class Block:
    introduction: str
    """The prose since the previous block, on one line."""
    machines: list[int]
    lines: list[str]


def page_text(page, *sections, source=ROOT):
    """The page, or its sections whose headings start with one of the patterns."""
    text = (source / "docs/operations" / page).read_text()
    found = [re.findall(rf"^## {each}.*?(?=^## |\Z)", text, re.MULTILINE | re.DOTALL) for each in sections]
    assert all(found), sections
    return "".join(map("".join, found)) or text


def blocks_in(text):
    """A bold "On machine 1" or "On each machine" holds until the next one or the next section. The default is 0."""
    parts, machines = _BLOCK.split(text), [0]
    for prose, code in zip(parts[::2], parts[1::2], strict=False):
        for place in _PLACE.findall(prose):
            machines = [0, 1, 2] if "each" in place else [int(each) for each in re.findall(r"\d", place or "0")]
        if code.startswith(("    ", "```bash")):
            lines = [each.strip() for each in code.replace("\\\n", "").splitlines() if not each.startswith("```")]
            yield Block(" ".join(prose.split()), machines, lines)


def exit_codes(line):
    """A command that need not succeed ends with a comment such as `# exit code 1 or 2`."""
    found = re.search(r"# exit code (\d(?: or \d)*)$", line)
    return tuple(map(int, found[1].split(" or "))) if found else (0,)


def fenced(text, language):
    return re.search(rf"```{language}\n(.*?)```", text, re.DOTALL)[1]


def command_of(unit):
    """The command line of a service in docs/operations/installation."""
    text = (ROOT / "docs/operations/installation" / unit).read_text().replace("\\\n", "")
    return re.search(r"^ExecStart=/opt/odradek/bin/(.*)", text, re.MULTILINE)[1]
