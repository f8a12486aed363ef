"""The pages that are not generated name real commands, and omit no field of a format."""

import dataclasses
import re
from collections.abc import Iterable

import pytest

from apps.chains.engine.programs import parsing
from apps.chains.formats.definition import Definition, MatchJson, NfJson
from apps.slices.formats.request import FIELDS as SLICE_FIELDS
from nfvportal.plugins import AppManifest
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.web.manual.pages import DOCS_DIR

PAGES = [DOCS_DIR.parent / "README.md", *sorted(DOCS_DIR.rglob("*.md"))]
# Generated from the parsers, and checked by test_reference.py.
COMMANDS = (DOCS_DIR / "reference" / "commands.md").read_text()
SYNOPSES = dict(re.findall(r"^nfvportal ([a-z_]+(?: [a-z]+)?)\b(.*)", COMMANDS, re.MULTILINE))
GROUPS = {command.split()[0] for command in SYNOPSES if " " in command}
WITHOUT_SYNOPSIS = {"makemigrations", *re.findall(r"`nfvportal ([a-z]+)", COMMANDS)}
# A command line, or a code span that omits the program, such as `nf check`.
CALL = re.compile(
    rf"(?:(?:^ *|`|bin/|-- |=\S+ )nfvportal +|`(?=(?:{'|'.join(GROUPS)}) [a-z]))([a-z][^`#|\n]*)",
    re.MULTILINE,
)


def wrong_commands(markdown: str) -> list[str]:
    """Return the command lines with an unknown command, subcommand or long option."""
    code = "\n".join(re.findall(r"```.*?```|`[^`]+`", markdown, re.DOTALL))
    wrong = []
    for line in CALL.findall(code):
        words = line.partition(" -- ")[0].split()
        has_subcommand = words[0] in GROUPS and re.match(r"\S+ +[a-z]", line)
        command = " ".join(words[: 2 if has_subcommand else 1])
        if command in SYNOPSES:
            options = re.findall(r"--[\w-]+", SYNOPSES[command])
            if any(word.startswith("--") and word not in options for word in words):
                wrong.append(line)
        elif command not in WITHOUT_SYNOPSIS:
            wrong.append(line)
    return wrong


def test_commands_and_their_options_exist() -> None:
    assert {str(page): wrong for page in PAGES if (wrong := wrong_commands(page.read_text()))} == {}


@pytest.mark.parametrize("text", ["`nf test`", "`nfvportal start`", "```sh\nA=1 nfvportal up --fast\n```"])
def test_a_wrong_command_is_found(text: str) -> None:
    assert wrong_commands(text)


@pytest.mark.parametrize(
    ("page", "heading", "fields"),
    [
        ("file-formats.md", "Chain file", Definition.__annotations__),
        ("file-formats.md", "Chain file", NfJson.__annotations__ | MatchJson.__annotations__),
        ("program-manifest.md", "Fields", parsing._REQUIRED + parsing._OPTIONAL),
        ("app-manifest.md", "App manifest", [field.name for field in dataclasses.fields(AppManifest)]),
        ("configuration.md", "Slice request", SLICE_FIELDS),
    ],
)
def test_every_field_has_a_row(page: str, heading: str, fields: Iterable[str]) -> None:
    text = (DOCS_DIR / "reference" / page).read_text()
    section = text.partition(f"# {heading}\n")[2].partition("\n## ")[0]
    first_cells = " ".join(re.findall(r"^\| (`[^|]*)", section, re.MULTILINE))
    assert set(fields) - set(re.findall(r"\w+", first_cells)) == set()


def test_every_configuration_section_is_listed_with_its_key():
    table = (DOCS_DIR / "reference" / "configuration.md").read_text().split("\n## ")[1]
    listed = {
        name: tuple(re.findall(r"`(\w+)`", key))
        for names, key in re.findall(r"^\| (`[^|]*)\|([^|]*)", table, re.MULTILINE)
        for name in re.findall(r"`([\w.]+)`", names)
    }
    assert listed == {section.name: section.key for section in sections_for(SystemActor(""))}


def test_no_table_cell_is_a_paragraph():
    rows = (line for page in PAGES for line in page.read_text().splitlines() if line.startswith("|"))
    assert [cell for row in rows for cell in row.split("|") if len(cell.split()) > 50] == []


def test_only_the_table_of_releases_names_their_commits() -> None:
    commits = re.findall(r"\| ([0-9a-f]{7}) \|", (DOCS_DIR / "upgrade.md").read_text())
    text = "".join(page.read_text() for page in (*PAGES, DOCS_DIR.parent / "CHANGELOG.md"))
    assert commits
    assert [commit for commit in commits if text.count(commit) > 1] == []
