"""The comparison with a release reports the changes that break a program, and no others."""

import pytest

from tests.installation.released_names import describe, differences, names_in


def compared(old, new):
    descriptions = []
    for source in (old, new):
        names = {"__name__": "shop"}
        exec(f"import enum, typing\n{source}", names)
        descriptions.append(describe(names["x"]))
    return list(differences("x", *descriptions))


@pytest.mark.parametrize(
    ("old", "new", "broken"),
    [
        ("a, b=1", "a, b=1, c=2, *, d=3", ""),
        ("a, /", "b=1, /", ""),
        ("*, a, b", "b, a", ""),
        ("a, b=1", "*args, **options", ""),
        ("a, b", "b, a", "a b"),
        ("a", "b", "a b"),
        ("a", "*, a", "a"),
        ("a", "a, /", "a"),
        ("a, b=1", "a", "b"),
        ("a=1", "a", "a"),
        ("a=1", "a=2", "a"),
        ("a", "a, *, b", "b"),
        ("*args, **options", "*args", "options"),
    ],
)
def test_parameters(old, new, broken):
    assert compared(f"def x({old}): ...", f"def x({new}): ...") == [f"x({name})" for name in broken.split()]


@pytest.mark.parametrize(
    ("old", "new", "found"),
    [
        ("x = 1", "x = 2", []),
        ("x = 1", "x = '1'", ["x has another type or code"]),
        ("def x(): ...", "x = 1", ["x cannot be called"]),
        ("class x:\n def f(self, a): ...", "class x:\n def _f(self, a): ...", ["x.f"]),
        ("class x:\n def f(self, a): ...", "class x:\n def f(self): ...", ["x.f(a)"]),
        ("class x:\n def f(self, a): ...", "class y:\n @staticmethod\n def f(a): ...\nclass x(y): ...", []),
        ("class x:\n f = property()", "class x:\n def f(self): ...", ["x.f has become a method"]),
        ("class x:\n def __init__(self, a): self.a = a.b = 1", "class x: ...", ["x(a)", "x.a"]),
        ("class x(enum.IntEnum): A = 1", "class x(enum.IntEnum): A = 2", ["x.A has another type or code"]),
        (
            "class x(typing.NamedTuple): a: int",
            "class x(typing.NamedTuple): a: int; b: int = 0",
            ["x has other fields"],
        ),
    ],
)
def test_classes_and_constants(old, new, found):
    assert compared(old, new) == found


def test_a_module_offers_what_it_defines_or_exports(tmp_path):
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop" / "_private.py").write_text("HIDDEN = 1")
    (tmp_path / "shop" / "__init__.py").write_text(
        "from a import used, listed, again as again\n__all__ = ['listed']\nA, _B = 1, 2\nC: int = 3\ndef f(): ..."
    )
    assert names_in(tmp_path.resolve(), ["shop"]) == [f"shop:{name}" for name in ("", "A", "C", "again", "f", "listed")]
