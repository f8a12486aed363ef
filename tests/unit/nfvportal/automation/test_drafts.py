"""Dry runs of rules that are not saved, and the size of a rule."""

import pytest

from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.inventory.models import Site
from tests.support.automation import RULE, publish, rule_make
from tests.support.people import session_client, token_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
URL, PART = "/api/v1/automation/rules/", "/automation/rules/dry-run/"
JSON = "application/json"


def test_a_viewer_dry_runs_a_rule_that_is_not_saved():
    publish(subject="<b>gw")
    result = (
        token_client("viewer", name="vera").post(f"{URL}dry-run/", {"rule": RULE}, content_type=JSON).json()
    )
    assert result["outcomes"] == {"succeeded": 1}
    viewer = session_client("viewer")
    html = viewer.post(PART, {"rule": RULE}, content_type=JSON).json()["html"]
    assert "1 would run" in html
    assert "&lt;b&gt;gw: timeout" in html
    assert "<b>" not in html
    page = viewer.get("/automation/rules/add/")
    assert not any(action["is_denied"] for action in page.context["state"]["actions"].values())
    assert ">Save<" not in page.text
    assert viewer.post(URL, RULE, content_type=JSON).status_code == 403
    assert not Rule.objects.exists()
    assert not Match.objects.exists()


def test_a_site_restricted_user_cannot_read_events_through_a_dry_run(client):
    user = user_make("ann", "operator")
    SiteLimit.objects.create(user=user, site=Site.objects.create(name="ulm"))
    client.force_login(user)
    for url in (f"{URL}dry-run/", PART):
        assert client.post(url, {"rule": RULE}, content_type=JSON).status_code == 403


def test_large_arguments_are_refused_but_a_stored_rule_still_opens():
    large = {"reason": "{subject}" + "x" * 2_000_000}
    operator = session_client("operator")
    response = operator.post(URL, {**RULE, "arguments": large}, content_type=JSON)
    assert "must have at most 65,536 characters" in response.text
    rule = rule_make()
    Rule.objects.update(arguments=large)
    assert operator.get(rule.get_absolute_url()).status_code == 200
    assert operator.post(f"{URL}{rule.pk}/disable/").status_code == 200
