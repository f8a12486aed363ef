"""No link that a user sees leads to a page that the user may not open."""

import html
import re
from collections import Counter, deque
from urllib.parse import parse_qs, urljoin, urlsplit

import pytest
from django.contrib.auth.models import User
from django.urls import resolve

from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.inventory.models import Device, Site
from tests.support.alarms import alarm_make
from tests.support.people import session_client
from tests.unit.nfvportal.changes.filled_sections import fill

ROLES = ("viewer", "operator", "admin")
USERS = [
    *(pytest.param(role, False, False, id=role) for role in ROLES),
    *(pytest.param(role, True, False, id=f"restricted {role}") for role in ROLES),
    *(pytest.param(role, False, True, id=f"staff {role}") for role in ("viewer", "admin")),
]
SKIPPED = ("/static/", "/manual/", "/logout/", "/api/docs")
# A branch differs from a headquarters, and a deployed cluster from a monitored one.
SEEN_TWICE = ("/sites/", "/admin/cluster/")
LIST_PARAMETERS = {"sort", "page", "find", "since", "until", "o"}


def kind_of(url):
    """Pages of one kind have the same links. Sections and tabs are kinds of their own."""
    parts = urlsplit(url)
    match = resolve(parts.path)
    named = (match.kwargs.get(name) for name in ("section", "tab"))
    return match.route, *named, frozenset(parse_qs(parts.query, keep_blank_values=True)) - LIST_PARAMETERS


def refused_links(client):
    queue, seen, kinds, refused = deque([("/", "")]), {"/"}, Counter(), {}
    while queue:
        url, origin = queue.popleft()
        response = client.get(url, follow=True)
        if response.status_code >= 400 or any("/login/" in each for each, _ in response.redirect_chain):
            refused[url] = (response.status_code, origin)
        elif response.headers["Content-Type"].startswith("text/html"):
            for link in re.findall(r'<a [^>]*?href="([/?][^"#]*)', response.text):
                target = urljoin(response.request["PATH_INFO"], html.unescape(link))
                if (
                    target not in seen
                    and not target.startswith(SKIPPED)
                    and kinds[kind_of(target)] < (2 if target.startswith(SEEN_TWICE) else 1)
                ):
                    seen.add(target)
                    kinds[kind_of(target)] += 1
                    queue.append((target, url))
    assert len(seen) > 30
    return refused


@pytest.mark.slow
@pytest.mark.parametrize(("role", "is_restricted", "is_staff"), USERS)
@pytest.mark.long(unless=["restricted operator"])
def test_every_link_of_a_role_opens(db, tmp_path, role, is_restricted, is_staff):
    fill(tmp_path, User.objects.create(username="filler", is_superuser=True))
    gateway = Device.objects.get(name="gw-a")
    for name, kind in KINDS.items():
        if "{" not in kind.page:
            alarm_make(kind=name, key=f"device:{gateway.pk}", device_id=gateway.pk, site_id=gateway.site_id)
    client = session_client(role, is_staff=is_staff)
    for site in Site.objects.filter(name__in=[gateway.site.name, "lyon"] * is_restricted):
        SiteLimit.objects.create(user=User.objects.get(username=f"session-{role}"), site=site)
    assert refused_links(client) == {}
