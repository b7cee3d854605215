"""The manual quotes the example application as it is, and the example uses only names that the manual offers."""

import re

import pytest

from tests.installation.interface import documented_imports
from tests.site import public_names
from tests.site.test_site import PAGES
from tests.support.paths import ROOT

QUOTES = {
    "docs/spark/README.md": "examples/orders/orders/revenue.py",
    "docs/start/faults.md": "examples/orders/tests/test_service.py",
}


@pytest.mark.parametrize(("page", "file"), QUOTES.items())
def test_the_block_after_a_files_name_is_in_that_file(page, file):
    following = (ROOT / page).read_text(encoding="utf-8").partition(f"`{file}`")[2]
    assert re.search(r"```py\n(.+?)```", following, re.DOTALL)[1] in (ROOT / file).read_text(encoding="utf-8")


def test_it_and_the_manual_import_only_public_names():
    def imports(files):
        return documented_imports("\n".join(each.read_text(encoding="utf-8") for each in files))

    used = imports(ROOT.glob("examples/orders/[!.]*/*.py"))
    assert used
    assert used | imports(page for page in PAGES if page.parent.name != "development") <= public_names.imports()
