"""Read the manual's files and render them as HTML.

A page's URL is its path below ``docs/``, so the same relative links work in a checkout, on a git server and here.
"""

import posixpath
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import Final

from markdown_it import MarkdownIt
from markdown_it.token import Token

from nfvportal.common.layout import RESOURCE_DIR

DOCS_DIR: Final = RESOURCE_DIR / "docs"
INDEX: Final = "README.md"


@dataclass(frozen=True, slots=True)
class ManualPage:
    """A rendered page; ``path`` is relative to ``docs/``."""

    path: str
    title: str
    html: str


def manual_files() -> dict[str, Path]:
    """Return every file of the manual by its path below ``docs/``. Nothing else is ever served."""
    return {path.relative_to(DOCS_DIR).as_posix(): path for path in sorted(DOCS_DIR.rglob("*.*"))}


def manual_page(path: str) -> ManualPage:
    """Return a page that ``manual_files`` lists."""
    return _rendered(path, (DOCS_DIR / path).read_text(encoding="utf-8"))


def manual_search(text: str) -> list[ManualPage]:
    """Return the pages that contain every word of ``text``: matches in a heading first, then by frequency."""
    words = text.lower().split()
    ranked = []
    for path, file in manual_files().items():
        source = file.read_text(encoding="utf-8").lower() if path.endswith(".md") and path != INDEX else ""
        if words and all(word in source for word in words):
            headings = " ".join(re.findall(r"^#+ .*", source, re.MULTILINE))
            ranked.append((-sum(word in headings for word in words), -sum(map(source.count, words)), path))
    return [manual_page(path) for _, _, path in sorted(ranked)]


def anchor_of(heading: str) -> str:
    """Return a heading's anchor as GitHub and GitLab make it."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


@lru_cache(maxsize=128)
def _rendered(path: str, source: str) -> ManualPage:
    markdown = MarkdownIt("commonmark", {"html": False}).enable("table")
    tokens = markdown.parse(re.sub(r"^<!--.*-->$", "", source, flags=re.MULTILINE))
    headings: list[str] = []
    for token, following in pairwise(tokens):
        if token.type == "heading_open":
            headings.append("".join(child.content for child in following.children or ()))
            token.attrSet("id", anchor_of(headings[-1]))
        token.attrs.pop("style", None)  # a table column's alignment; the CSP forbids inline styles
        _unlink_outside(token.children or (), posixpath.dirname(path))
    html = markdown.renderer.render(tokens, markdown.options, {})
    html = html.replace("<table>", '<div class="table-box" tabindex="0"><table>')
    return ManualPage(path, headings[0] if headings else path, html.replace("</table>", "</table></div>"))


def _unlink_outside(inline: Sequence[Token], folder: str) -> None:
    """Turn links to files outside ``docs/`` into plain text: the portal does not serve those."""
    is_outside = False
    for token in inline:
        if token.type == "link_open":
            is_outside = posixpath.normpath(posixpath.join(folder, str(token.attrs["href"]))).startswith("..")
        if is_outside and token.type in {"link_open", "link_close"}:
            token.tag, token.attrs = "span", {}
