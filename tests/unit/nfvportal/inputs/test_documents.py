"""The reader and writer of YAML and JSON."""

import contextlib
import json

import pytest
import yaml
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from nfvportal.common.inputs.documents import DocumentError, read_document, write_document
from tests.support.examples import examples

YAML = """\
# sites
sites:
  - name: lyon
    title: Münster Süd
  - name: koeln
    version: 1.10
    links:
      eth0.100: {rate_bps: 50.000}
"""
VALUE = {
    "sites": [
        {"name": "lyon", "title": "Münster Süd"},
        {"name": "koeln", "version": 1.1, "links": {"eth0.100": {"rate_bps": 50.0}}},
    ]
}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("20:23", "20:23"), ("1:30.5", "1:30.5"), ("off", "off"), ("NO", "NO"), ("010", "010"), ("007", 7),
        ("2e3", 2000), ("1E+11", 10**11), ("2.5e3", 2500.0), ("1e-3", 0.001), ("1e999", "1e999"), (".5", 0.5),
        ("1_000_000", 10**6), ("0x1F", 31), ("-3", -3), ("2026-01-31", "2026-01-31"), ("2001-99-99", "2001-99-99"),
        ("12:34:56:12:34:56", "12:34:56:12:34:56"), ("10.0.0.1", "10.0.0.1"), (".nan", ".nan"), ("=", "="),
        ("True", True), ("false", False), ("~", None), ("", None), ("'5'", "5"), ("!!str 5", "5"), ("!!int '5'", 5),
    ],
)  # fmt: skip
def test_scalars(text, value):
    found = read_document(f"a: {text}\n").value["a"]
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize("text", [YAML, json.dumps(VALUE, indent="\t", ensure_ascii=False)])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_encodings_and_line_endings(text, newline, encoding):
    document = read_document(text.replace("\n", newline).encode(encoding))
    assert document.value == VALUE
    assert "koeln" in text.split("\n")[document.line("sites[1].name") - 1]


@pytest.mark.parametrize(
    "text", [f"---\n{YAML}...\n", f"---\n---\n{YAML}---\n", f"\t\n{YAML}\t# end\n", YAML.replace(": ", ":\t")]
)
def test_markers_and_tabs_outside_indentation_change_nothing(text):
    assert read_document(text).value == VALUE


def test_fields_are_located():
    document = read_document(YAML, "sites.yml")
    paths = ("sites[1].version", "sites.1.version", ("sites", 1, "version"), "sites[1].missing", "sites[9]")
    assert [document.line(path) for path in paths] == [6, 6, 6, 5, 2]
    assert document.written("sites[1].version") == "1.10"
    assert document.written("sites[1].links.eth0.100.rate_bps") == "50.000"
    assert document.written("sites[1].missing") is None
    assert (
        str(document.error(("sites", 0, "title"), "is taken"))
        == "sites.yml: line 4: sites[0].title: is taken"
    )


def test_converters_receive_the_typed_text():
    assert read_document("a: [1.10, 007, ~]\nb: 1.10", converters={"a": str}).value == {
        "a": ["1.10", "007", None],
        "b": 1.1,
    }
    with pytest.raises(DocumentError, match=r"^line 2: b\.a: invalid literal"):
        read_document("b:\n  a: x", converters={"a": int})


def test_aliases_and_merges_are_copies():
    text = "a: &a {x: [1], y: 2}\nb: &b {y: 3, z: 4}\nc: {y: 9, <<: *a}\nd: {<<: [*a, *b]}\n"
    value = read_document(text).value
    assert value == yaml.safe_load(text)
    assert value["c"]["x"] is not value["a"]["x"]


BOMB = "a0: &a0 [x, x]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * 9}]\n" for n in range(12))


@pytest.mark.parametrize(
    ("source", "text", "message"),
    [
        ("f.yml", "a: 1\nb: 2\na: 3\n", "line 3: a: is given twice, in lines 1 and 3"),
        ("f.yml", "a:\n  1: x\n  '1': y\n", "line 3: a.1: is given twice, in lines 2 and 3"),
        ("f.yml", "a:\n\tb: 1\n", "line 2: is indented with a tab"),
        ("f.yml", "a:\n\xa0\xa0b: 1\n", "line 2: is indented with no-break spaces"),
        ("f.yml", "a: 1\n---\nb: 2\n", "line 2: starts a second YAML document"),
        ("f.yml", 'a: 1\nb: "x\nc: 2\n', "line 2: is not valid YAML: the quote opened in line 2 is never closed"),
        ("f.yml", "a: 1\nb:2\nc: 3\n", "line 2: is not valid YAML: expected a key, a colon and a space"),
        ("f.yml", "a:\xa01\nb: 2\n", "line 1: has a no-break space after a colon"),
        ("f.yml", "```yaml\na: 1\n```\n", "line 1: has a Markdown code fence"),
        ("f.yml", "a: b: c\n", "line 1: is not valid YAML: unexpected colon"),
        ("f.yml", "a: 1\nb: !!python/name:os.system\n", "line 2: b: the tag !!python/name:os.system is not"),
        ("f.yml", "a: &a [*a]\n", "line 1: a[0]: *a has no anchor before it"),
        ("f.yml", "a: {{ name }}\n", "line 1: a: a key must be text"),
        ("f.yml", "a: 1\nb: \x07\n", "line 2: contains the control character U+0007"),
        pytest.param("f.yml", BOMB, "line 1: aliases (*name) expand to too many values", id="aliases"),
        pytest.param("f.yml", "a: " + "[" * 50_000, "line 1: must be nested at most 32 levels", id="deep-yaml"),
        pytest.param("f.json", "[" * 50_000, "line 1: must be nested at most 32 levels", id="deep-json"),
        ("f.yml", b"a: 1\nb: \x00", "line 2: contains a NUL byte"),
        ("f.yml", b"%PDF-1.7", "line 1: is a PDF document"),
        ("f", '{"a": {"b": 1,\n"\\u0062": 2}}', "line 2: a.b: is given twice, in lines 1 and 2"),
        ("f", '{"a": 1\n"b": 2}', "line 2: is not valid JSON: a comma or a closing bracket is missing after the"),
        ("f.json", '{"a": 1,\n}', "is not valid JSON: remove the trailing comma in line 1"),
        ("f.json", '{\n// x\n"a": 1}', "line 2: is not valid JSON: comments are not allowed"),
        ("f.json", "{'a': 1}", "line 1: is not valid JSON: use straight double quotes"),
        ("f.json", '{"a": NaN}', "line 1: a: must be a finite number"),
        ("f.json", '{"a": 1e999}', "line 1: a: must be a finite number"),
    ],
)  # fmt: skip
def test_errors_name_file_line_field_and_cause(source, text, message):
    with pytest.raises(DocumentError) as caught:
        read_document(text, source)
    assert str(caught.value).startswith(f"{source}: line ")
    assert message in str(caught.value)


def test_the_size_limit_is_stated():
    with pytest.raises(DocumentError, match="at most 1,000 bytes"):
        read_document(b"#" * 1001, max_bytes=1000)


TEXTS = st.one_of(
    st.text(max_size=12),
    st.text("019eExo_.:+- \n#", max_size=6),
    st.sampled_from(["off", "null", "~", "<<", "true", "y", "2026-01-31", "---", "\xa0a", "a\n\t\nb"]),
)
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | TEXTS,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(TEXTS, inner, max_size=4),
    max_leaves=12,
)


@seed(1)
@settings(max_examples=examples(150), deadline=None)
@given(VALUES)
def test_what_is_written_reads_back_identically(value):
    text = write_document(value)
    assert repr(read_document(text.encode()).value) == repr(value)
    assert repr(yaml.safe_load(text)) == repr(value)
    assert repr(read_document(write_document(value, "json").encode()).value) == repr(value)


@seed(2)
@settings(max_examples=examples(300), deadline=None)
@given(st.binary(max_size=30) | st.text("ab01:-?,[]{}&*!|>'\"%#<\\ \t\n\x85\u2028", max_size=30))
def test_any_input_is_read_or_rejected(data):
    with contextlib.suppress(DocumentError):
        json.dumps(read_document(data).value, allow_nan=False)


@pytest.mark.slow
@pytest.mark.parametrize("start", ["", "a: "])
def test_a_huge_list_is_rejected_before_it_is_read_whole(start):
    with pytest.raises(DocumentError, match="must have at most 200,000 items"):
        read_document(f"{start}[{'1,' * 4_500_000}1]")
