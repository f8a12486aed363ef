"""Where the portal shows a site pair: on the page of its branch, or of its headquarters."""

from nfvportal.portal.accounts.access import AnyUser, sites_of
from nfvportal.portal.overview.site_tabs import SUMMARY, tab_url


def shown_at(user: AnyUser | None, site_ids: tuple[int, int]) -> int:
    """Return the branch of a pair that the user may see; its headquarters if they may see only that."""
    (branch, headquarters), allowed = site_ids, sites_of(user)
    return branch if allowed is None or branch in allowed else headquarters


def pair_url(user: AnyUser | None, name: str, site_ids: tuple[int, int], tab: str = SUMMARY) -> str:
    """Return the address of a tab with a pair in focus. ``site_ids`` are its branch and its headquarters."""
    return tab_url(shown_at(user, site_ids), tab, focus=name)
