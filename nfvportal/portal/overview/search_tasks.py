"""Search for what a user wants to do: the apps' tasks, the menu and Settings."""

import re
from collections.abc import Iterable
from operator import itemgetter
from typing import Final

from nfvportal.plugins import SearchHit
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, has_role
from nfvportal.portal.config.changes.settings_area import settings_groups
from nfvportal.portal.overview.navigation.menu import branches, menu_of

# Words of a question that do not help to choose.
FILLERS: Final = frozenset({
    "a", "an", "and", "at", "can", "do", "for", "from", "how", "i", "in", "my", "of", "on", "the", "to", "with",
})  # fmt: skip
_WORD: Final = re.compile(r"[^\W_]+")
_ENDING: Final = re.compile(r"(?<=\w{3})(ing|ed|es|s|e)$")


def search_tasks(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find the tasks that the user may do, by title and keywords."""
    candidates = [
        (SearchHit(task.title, task.url, "" if app is registry().manifests[0] else app.title), task.keywords)
        for app in registry().manifests
        for task in app.tasks
        if has_role(user, task.minimum, by_site=task.by_site)
    ]
    return _matches(text, candidates)[:limit]


def search_pages(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find the entries of the menu and of Settings that the user may open."""
    candidates = {}
    for *parents, entry in branches(menu_of(user)):
        parent = parents[0].title if parents else ""
        candidates[entry.url] = (SearchHit(entry.title, entry.url, parent), parent)
    for heading, pages in settings_groups(user).items():
        for page in pages:
            hit = SearchHit(page.title, page.url, f"Settings. {page.description}")
            candidates[page.url] = (hit, f"settings {heading} {page.description} {page.keywords}")
    return _matches(text, candidates.values())[:limit]


def _matches(text: str, candidates: Iterable[tuple[SearchHit, str]]) -> list[SearchHit]:
    """Return the hits whose title and keywords have all words of the text.

    Those with whole words come first, so that IPS is not taken for IPsec; then those with most in the title.
    """
    stems = _stems(text)
    if all(len(stem) < 2 for stem in stems):
        return []
    ranked = []
    for hit, keywords in candidates:
        if _count(stems, own := f"{hit.title} {keywords}") == len(stems):
            is_partial = set(stems).isdisjoint(_stems(own))
            ranked.append(((is_partial, -_count(stems, hit.title)), hit))
    return [hit for _, hit in sorted(ranked, key=itemgetter(0))]


def _stems(text: str) -> list[str]:
    words = [word for word in _WORD.findall(text.casefold()) if word not in FILLERS]
    return [_ENDING.sub("", word) if len(word) > 3 else word for word in words]


def _count(stems: Iterable[str], text: str) -> int:
    """Count the stems with which a word of the text starts, so that a word is found while it is typed."""
    words = _WORD.findall(text.casefold())
    return sum(any(word.startswith(stem) for word in words) for stem in stems)
