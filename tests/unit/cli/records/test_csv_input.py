"""A CSV file as people save it gives the records of a clean one, or a message that names the cause."""

import io

import pytest

from odradek.cli.records.files.csv_input import BadFile, CsvInput

CLEAN = 'id,name,price\n1,"Zoë, ""Z""",19.90\n2,,5\n'
RECORDS = ['{"id":1,"name":"Zoë, \\"Z\\"","price":19.90}', '{"id":2,"name":null,"price":5}']
GERMAN = 'id;name;price\n1;"Zoë, ""Z""";19,90\n2;;5\n'


def read(*contents, delimiter=None, header_line=None, decimal_mark=None, is_text=None, warn=pytest.fail):
    reader = CsvInput(delimiter, header_line, decimal_mark, is_text or {}, warn)
    files = [io.BytesIO(each.encode() if isinstance(each, str) else each) for each in contents]
    for file in files:
        reader.survey(file)
    return [text.decode() for file in files for _, (_, text, *_) in reader.records(file)]


@pytest.mark.parametrize(
    ("content", "options"),
    [
        (CLEAN, {}),
        (CLEAN.encode("utf-8-sig"), {}),
        (CLEAN.encode("utf-16"), {}),
        (CLEAN.replace("\n", "\r"), {}),
        ("\n,,\n" + CLEAN.replace("\n", "\r\n\r\n,,\r\n"), {}),
        (CLEAN.replace("\n", ",,\n"), {}),
        ('id, name, price\n1, "Zoë, ""Z""", 19.90\n2, , 5', {}),
        (GERMAN.replace("19,", "19."), {}),
        (GERMAN.replace("19,", "19.").replace(";", "\t"), {}),
        ("sep=;\n" + GERMAN, {"decimal_mark": "comma"}),
        ("Prices, March\n\n" + CLEAN, {"header_line": 3}),
    ],
)
def test_the_same_records(content, options):
    assert read(content, **options) == RECORDS


def test_a_title_is_named_as_a_cause_of_a_missing_key_column():
    with pytest.raises(BadFile, match="it has Prices; if a title is above the header"):
        CsvInput(None, None, None, {}, pytest.fail, "id").survey(io.BytesIO(f"Prices\n{CLEAN}".encode()))


def test_a_late_cell_decides_its_column_and_is_named():
    warnings = []
    rows = "".join(f"{n},{n}.5,x\n" for n in range(2000))
    records = read(f"100%,%s,note\n{rows}total,7,x\n", warn=warnings.append)
    assert (len(records), records[1999]) == (2001, '{"100%":"1999","%s":1999.5,"note":"x"}')
    assert warnings == ["line 2002 has 'total' in column '100%', so all cells of that column are sent as text"]


@pytest.mark.parametrize(
    ("content", "line", "cause"),
    [
        (GERMAN, 2, "decimal comma"),
        ("a;b\n1.234;x\n", 2, "may separate thousands"),
        ('a,b\n"1,234.50",x\n', 2, "separator of thousands"),
        ("Prices\n" + CLEAN, 2, "title"),
        ("Prices\n" + GERMAN, 2, "title"),
        ("Prices,,\n" + CLEAN, 1, "title"),
        ("1,pear,19.90\n2,fig,5\n", 1, "looks like data"),
        (CLEAN + "3,short\n", 4, "has 2 cells"),
        (CLEAN + '3,"open,1\n4,x,1\n', 4, "unclosed quote"),
        (CLEAN + CLEAN, 4, "repeats the header"),
        ("a,a\n1,2\n", 1, "twice"),
        (CLEAN.encode("cp1252"), 2, "not valid UTF-8"),
        (CLEAN.encode("utf-16-le"), 1, "UTF-16"),
        ("", 1, "header"),
        ("name;price, EUR\npear;19,90\n", 0, "either ',' or ';'"),
    ],
)
def test_the_cause_is_named(content, line, cause):
    with pytest.raises(BadFile, match=cause) as raised:
        read(content)
    assert raised.value.line == line


@pytest.mark.parametrize("cell", ["007", "1e5", "NA", "1" * 20, "-0", "+1", "0.12345678901234567891", "'=1"])
def test_a_cell_that_a_number_would_change_keeps_its_column_text_in_all_files(cell):
    assert read("a\n1\n", f"a\n{cell}\n") == ['{"a":"1"}', f'{{"a":"{cell}"}}']


def test_a_long_integer_is_not_mixed_with_fractions():
    assert read(f"a,b\n{2**60},{2**60}\n1,0.5\n")[0] == f'{{"a":{2**60},"b":"{2**60}"}}'


def test_a_row_of_totals_is_pointed_out():
    said = []
    assert read("id,n\n1,5\n2,6\nTotal,11\n", warn=said.append)[0] == '{"id":"1","n":5}'
    assert said == ["line 4 has 'Total' in column 'id', so all cells of that column are sent as text"]


def test_a_delimiter_within_a_name_takes_no_spaces_from_cells():
    assert read('"name, first",code\nx,  7a\n') == ['{"name, first":"x","code":"  7a"}']


def test_the_numbers_of_a_schema_are_doubted_even_beside_text():
    with pytest.raises(BadFile, match="separators of thousands"):
        read("a\n007\n1.000\n", decimal_mark="comma", is_text={"a": False})


def test_chosen_types():
    assert read("a,b,c\n1,1e-5,TRUE\n", is_text={"a": True, "b": False}) == ['{"a":"1","b":1e-5,"c":true}']
