"""A table as users save it gives the same rows as a clean one, or an error that names the line."""

import csv
import io
import zipfile
from contextlib import suppress
from datetime import date

import openpyxl
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.table_writer import write_csv, write_excel_csv, write_xlsx
from nfvportal.common.inputs.tables import MAX_ROWS, MAX_TABLE_BYTES, read_table, table_content
from nfvportal.common.inputs.workbooks import MAX_UNPACKED_BYTES
from tests.support.examples import examples
from tests.support.workbooks import workbook

COLUMNS = ("name", "title", "rate_bps")
BONN = {"name": "bonn", "title": "Bonn", "rate_bps": "5"}
seeded = settings(max_examples=examples(300), derandomize=True, deadline=None)
cells = st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\x00"), max_size=12).map(
    str.strip
)
awkward = st.sampled_from(
    ["=1+1", "'=1", '="x"', "007", "mar-1", 'a "b", c;d', "a\r\nb", "_x000D_", "#N/A", "-"]
)


def read(content):
    content = table_content(content, "a.csv") if isinstance(content, bytes) else content
    return [
        row.cells for row in read_table(content, "a.csv", columns=COLUMNS, key=["name"], sheet="sites").rows
    ]


@pytest.mark.parametrize(
    "text",
    [
        "sep=;\nname;title;rate_bps\nbonn;Bonn;5",
        ' Name , "TITLE" ,Rate (bps)\rbonn , "Bonn" , 5\r',
        "Sites, March 2026\n\nname;title;rate_bps\nbonn;Bonn;5\n",
        "# exported\n,name,title,rate_bps,\n,bonn,Bonn,5,\n,,,,\n\x1a",
        "name,title,rate_bps\nbonn,Bonn,5,,\n# end\n\ufeffname,title,rate_bps\n",
        "```csv\nname,title,rate_bps\nbonn,Bonn,5\n```",
        "| name | title | rate_bps |\n|---|---|---|\n| bonn | Bonn | 5 |\n",
    ],
)
def test_layouts(text):
    assert read(text) == [BONN]


def test_a_million_empty_rows_after_the_table_are_ignored():
    assert read("name,title,rate_bps\nbonn,Bonn,5\n" + ",,\r\n" * 1_000_000) == [BONN]


def test_a_value_that_looks_like_a_comment_is_data():
    assert read("title,name\n# 5,bonn") == [{"title": "# 5", "name": "bonn"}]


def test_quotes_inside_a_cell_are_text():
    assert [row["title"] for row in read('name,title\na,19" rack\nb, """Big"" hall" ')] == [
        '19" rack',
        '"Big" hall',
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('name,title\na,"x\ny"\nb,"open\nc,z', "a.csv line 4: the quote .* never closed"),
        ('name,title\na,"open\nb,"closed"\n', "line 2: the quote .* never closed"),
        ('name,rate_bps,title\na,5,"open\nb,5,rack 19"\n', "line 2: the quote .* never closed"),
        ('name,title\na,x\nb,"Big" hall', "line 3: .* put the whole cell in quotes"),
        ("name,title,Title\n", "line 1 header: must not contain a column twice: title"),
        ("name,title\na,x\n\n a ,y", "line 4 name: 'a' is given twice, in lines 2 and 4"),
        ("bonn,Bonn\nname,title\nulm,Ulm", "line 1: is a data row above the header"),
        ("name,title,\na,x,y", "line 2 column 3: 'y' has no header"),
        ("name,title,rate_bps\na,5", "line 2: must have 3 columns, but has 2"),
        ("name,rate_bps,title\na,50,000,", "line 2: must have 3 columns, but has 4"),
        ("sep=;\nname;colour", "line 2 header: unknown columns 'colour'"),
        ("<html><table>", "is HTML or XML"),
    ],
)
def test_errors_name_the_line(text, message):
    with pytest.raises(InvalidInputError, match=message):
        read(text)


def test_size_limits():
    rows = "name\n" + "".join(f"s{number}\n" for number in range(MAX_ROWS))
    assert len(read(rows)) == MAX_ROWS
    for content, message in (
        (f"{rows}more", "at most 10,000 rows"),
        (bytes(MAX_TABLE_BYTES + 1), "at most 5,000,000 bytes"),
        ("name\n" + "a," * 2_000, "at most 1,024 columns"),
    ):
        with pytest.raises(InvalidInputError, match=message):
            read(content)


@seeded
@given(
    st.lists(cells, max_size=4),
    st.sampled_from(",;\t|"),
    st.sampled_from(["\n", "\r\n"]),
    st.sampled_from(["utf-8", "utf-8-sig", "utf-16"]),
    st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
    st.sampled_from([[], [["Site list"], []]]),
    st.sampled_from([[], [""]]),
)
def test_any_dialect_gives_the_written_rows(titles, separator, ending, encoding, quoting, title, padding):
    rows = [{"name": f"s{number}", "title": f"T{text}\n."} for number, text in enumerate(titles)]
    output = io.StringIO()
    writer = csv.writer(output, delimiter=separator, lineterminator=ending, quoting=quoting)
    writer.writerows(
        [*title, ["Name", "Title", *padding], *([*row.values(), *padding] for row in rows), padding]
    )
    assert read(output.getvalue().encode(encoding)) == rows


@seeded
@given(st.lists(st.sampled_from([*'",;\t\r\n \x00\xff', "name", "title", "sep=", "a"])).map("".join))
def test_any_bytes_give_rows_or_invalid_input(text):
    with suppress(InvalidInputError):
        assert all("name" in row for row in read(text.encode("latin-1")))


@settings(seeded, max_examples=examples(45))
@given(st.lists(st.tuples(cells | awkward, st.integers(0, 10**17)), max_size=8))
@example([(text, 10**11) for text in awkward.elements])
def test_every_export_reads_back(pairs):
    rows = [
        {"name": f"{number}-1", "title": text, "rate_bps": rate} for number, (text, rate) in enumerate(pairs)
    ]
    expected = [{name: str(value) for name, value in row.items()} for row in rows]
    assert read(write_csv(COLUMNS, rows).encode()) == expected
    assert read(write_excel_csv(COLUMNS, rows).encode()) == expected
    assert read(write_xlsx(COLUMNS, rows, "sites")) == expected


def test_exports_protect_values_from_excel():
    rows = [
        {"name": "3-4", "title": "=Süd", "rate_bps": 123456789012},
        {"name": "mar1", "title": "x", "rate_bps": -5},
    ]
    assert write_csv(COLUMNS, rows) == "name,title,rate_bps\r\n3-4,'=Süd,123456789012\r\nmar1,x,-5\r\n"
    assert list(csv.reader(io.StringIO(write_excel_csv(COLUMNS, rows)))) == [
        ["\ufeffname", "title", "rate_bps"],
        ['="3-4"', "'=Süd", '="123456789012"'],
        ['="mar1"', "x", "-5"],
    ]
    sheet = openpyxl.load_workbook(io.BytesIO(write_xlsx(COLUMNS, rows, "sites")))["sites"]
    assert [(cell.value, cell.data_type) for cell in sheet[2]] == [
        ("3-4", "s"),
        ("=Süd", "s"),
        (123456789012, "n"),
    ]


def test_workbook_cells():
    def edit(book):
        book.active.merge_cells("B4:B5")
        book.active["A4"].number_format = "000"

    rows = [
        ["Sites"],
        [],
        ["Name", "Title", "Rate bps"],
        [7, "West", 1e11],
        ["b"],
        ["c", date(2026, 3, 1), 1.5],
    ]
    assert [list(row.values()) for row in read(workbook({"Sheet1": rows}, edit))] == [
        ["007", "West", "100000000000"],
        ["b", "West", ""],
        ["c", "2026-03-01", "1.5"],
    ]


def test_the_sheet_is_selected_by_name_or_header():
    table, other = [COLUMNS, list(BONN.values())], [["name"], ["ulm"]]
    assert read(workbook({"Notes": [["Read me"]], "Data": table})) == [BONN]
    assert read(workbook({"Old": other, "Sites": table})) == [BONN]
    with pytest.raises(InvalidInputError, match=r"'Old', 'New' .*name the one to import 'sites'"):
        read(workbook({"Old": other, "New": table}))


@pytest.mark.parametrize(("value", "cause"), [("#REF!", "holds the error"), ("=A2", "is a formula without")])
def test_workbook_cells_without_a_value_are_rejected(value, cause):
    with pytest.raises(InvalidInputError, match=f"line 2 cell B2: {cause}"):
        read(workbook({"sites": [["name", "title"], ["a", value]]}))


def with_sheet_xml(change):
    """Return a workbook with a formula in B2, after ``change`` has rewritten its sheet's XML."""
    output = io.BytesIO()
    original = zipfile.ZipFile(io.BytesIO(workbook({"sites": [["name", "title"], ["a", "=1+1"]]})))
    with original, zipfile.ZipFile(output, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for name in original.namelist():
            archive.writestr(name, change(original.read(name)) if "sheet1" in name else original.read(name))
    return output.getvalue()


def test_the_stored_result_of_a_formula_is_read():
    data = with_sheet_xml(lambda xml: xml.replace(b"<v />", b"<v>2</v>").replace(b"<v></v>", b"<v>2</v>"))
    assert read(data) == [{"name": "a", "title": "2"}]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda xml: xml + b" " * MAX_UNPACKED_BYTES, "must unpack to at most"),
        (lambda xml: xml[:-60].replace(b"<f>1+1</f>", b""), "damaged"),
        (lambda xml: b'<!DOCTYPE worksheet [<!ENTITY a "b">]>' + xml, "damaged"),
    ],
)
def test_oversized_and_damaged_workbooks_are_rejected(change, message):
    with pytest.raises(InvalidInputError, match=message):
        read(with_sheet_xml(change))
