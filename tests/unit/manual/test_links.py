"""Every link to or within the manual leads somewhere, and the portal serves it."""

import re
import subprocess
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest
from markdown_it import MarkdownIt

from nfvportal.portal.web.manual import pages
from nfvportal.portal.web.manual.pages import DOCS_DIR, anchor_of, manual_files, manual_page, manual_search
from tests.support.people import session_client

CHECKOUT = DOCS_DIR.parent
# Pages that are shown before login or for an error, the manual itself, and the templates of libraries.
WITHOUT_MANUAL = re.compile(
    r"templates/(\d+\.html|manual/|parts/error_page|accounts/(login|one_form)|socialaccount/)"
)


def tracked(*patterns):
    argv = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *patterns]
    names = subprocess.run(argv, cwd=CHECKOUT, text=True, capture_output=True, check=True).stdout.split()
    return [CHECKOUT / name for name in names if (CHECKOUT / name).exists()]


def links_of(document):
    tokens = MarkdownIt().enable("table").parse(document.read_text())
    inline = (child for token in tokens for child in token.children or ())
    return [target for child in inline if (target := child.attrs.get("href") or child.attrs.get("src"))]


def exists(target: Path, anchor: str):
    if not anchor or not target.is_file():
        return target.exists()
    text = re.sub(r"```.*?```", "", target.read_text(), flags=re.DOTALL)
    return anchor in map(anchor_of, re.findall(r"^#+ (.*)", text, re.MULTILINE))


def test_links_between_documents():
    broken = []
    for document in tracked("*.md"):
        for link in map(urlsplit, links_of(document)):
            target = document.parent / unquote(link.path) if link.path else document
            if not link.scheme and not exists(target, link.fragment):
                broken.append(f"{document.relative_to(CHECKOUT)}: {link.geturl()}")
    assert broken == []


def test_references_from_code_and_templates():
    pattern = re.compile(
        r"""(?:\bdocs/|/manual/|block manual %}|manual\b.* = .*")([\w/-]+\.md)(?:#([\w-]+))?"""
    )
    references = {
        (str(file.relative_to(CHECKOUT)), path, anchor)
        for file in tracked("nfvportal/*.py", "apps/*.py", "examples/*.py", "templates", "static/js")
        for path, anchor in pattern.findall(file.read_text())
    }
    assert len(references) > 20
    assert sorted(each for each in references if not exists(DOCS_DIR / each[1], each[2])) == []


def test_every_page_of_the_portal_links_to_its_manual_page():
    texts = {str(file.relative_to(CHECKOUT)): file.read_text() for file in tracked("templates/*.html")}
    portal_pages = [name for name, text in texts.items() if 'extends "base.html"' in text]
    assert len(portal_pages) > 20
    missing = [name for name in portal_pages if "{% block manual %}" not in texts[name]]
    assert [name for name in missing if not WITHOUT_MANUAL.match(name)] == []


def test_the_index_lists_every_page_and_every_picture_is_used():
    assert {path for path in manual_files() if path.endswith(".md")} == {"README.md"} | {
        urlsplit(link).path for link in links_of(DOCS_DIR / "README.md")
    }
    used = {(document.parent / link).resolve() for document in tracked("*.md") for link in links_of(document)}
    assert [
        path for path, file in manual_files().items() if path.startswith("img/") and file not in used
    ] == []


@pytest.mark.slow
@pytest.mark.django_db
def test_the_portal_serves_the_manual_and_nothing_else(client):
    assert client.get("/manual/").status_code == 302
    viewer = session_client("viewer")
    for path in manual_files():
        response = viewer.get(f"/manual/{path}")
        assert response.status_code == 200, path
        if not path.endswith(".png"):  # the content security policy would block an inline style
            assert not re.search(rb"<style|<[^>]* style=", response.content), path
    for path in ("../README.md", "%2e%2e/pyproject.toml", "wan", "missing.md", "%00"):
        assert viewer.get(f"/manual/{path}").status_code == 404, path


def test_rendering_and_search(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "DOCS_DIR", tmp_path)
    (tmp_path / "a.md").write_text(
        "# First `page`\n\nbackup <b>, [out](../x.py), [in](b.md#restore-a-backup)\n"
    )
    (tmp_path / "b.md").write_text("# Second\n\n## Restore a backup\n")
    page = manual_page("a.md")
    assert page.title == "First page"
    assert '&lt;b&gt;, <span>out</span>, <a href="b.md#restore-a-backup">in</a>' in page.html
    assert '<h2 id="restore-a-backup">' in manual_page("b.md").html
    assert [found.path for found in manual_search("BACKUP")] == ["b.md", "a.md"]
    assert manual_search("backup nowhere") == manual_search(" ") == []
