"""The preview of Save and apply."""

import pytest

from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.services.chains import chain_update
from apps.chains.services.plans import plan_make
from tests.support.chains import chain_make, deployed, plan_of, runnable
from tests.support.people import session_client

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]


@pytest.fixture
def preview():
    client = session_client("viewer")
    return lambda plan, part="preview": (
        client.get(f"/chains/{plan.chain.name}/?part={part}&plan={plan.pk}").text
    )


def edited(chain, params, **fields):
    definition = {**definition_of(chain), **fields}
    definition["nfs"][0]["params"] = params
    return chain_update(
        name=chain.name, definition=definition_parse(definition), actor=None, check=lambda _: None
    )


def test_a_first_deployment_shows_its_traffic_functions_and_servers(preview):
    page = preview(plan_of(runnable("edge", ("firewall",))))
    for text in (
        "<ins>all traffic</ins>",
        "<dt>firewall</dt><dd><ins>type: firewall</ins><ins>if no rule matches: allow</ins>",
        "<ins>dc-server-",
        'value="yes"',
    ):
        assert text in page


def test_only_what_differs_from_the_live_version_is_shown(preview):
    chain = runnable("edge", ("firewall", "monitor"))
    deployed(chain)
    assert "the same as those that are live" in preview(plan_of(chain))
    edited(chain, {"default": "allow"}, title="<b>saved earlier")
    chain.refresh_from_db()
    rules = [{"action": "deny", "proto": "tcp", "dst_port": [23]}]
    page = preview(plan_of(edited(chain, {"default": "allow", "rules": rules})))
    assert "live version 1" in page
    assert "<ins>&lt;b&gt;saved earlier</ins>" in page
    assert "<ins>rules: action deny; protocol tcp; destination ports 23</ins>" in page
    assert "monitor" not in page
    assert "if no rule matches" not in page


def test_a_changed_secret_is_named_but_not_shown(preview):
    chain = runnable("edge", ("vpn",))
    deployed(chain)
    page = preview(plan_of(edited(chain, {"key": "another key of a test"})))
    assert "<ins>vpn, key</ins>" in page
    assert "another key" not in page
    assert "00112233" not in page
    assert "unfit for protecting real traffic" in page


def test_skipped_functions_of_other_chains_are_named(preview):
    deployed(runnable("site", ("firewall",)))
    page = preview(plan_of(runnable("guests", ("monitor",), match={"src": "10.1.0.0/16"}, skips=["site"])))
    assert "Traffic of guests skips firewall of site" in page


def test_an_older_plan_is_marked(preview):
    chain = runnable("edge", ("firewall",))
    plan = plan_of(chain)
    edited(chain, {"default": "deny"})
    assert "now at version 2" in preview(plan)


@pytest.mark.parametrize(
    ("types", "fields", "reason"),
    [(("cache",), {}, "is a model only"), (("monitor",), {"slo_p99_ms": 0.001}, "target")],
)
def test_what_cannot_be_applied_gives_the_reason_and_no_button(preview, types, fields, reason):
    plan = plan_make(chain=chain_make("edge", types, **fields))
    page = preview(plan)
    assert reason in page.partition("data-obstacle")[2].partition("</p>")[0]
    assert 'value="yes"' not in page


def test_ended_connections_are_unknown_without_a_response(preview):
    assert "would end: unknown." in preview(plan_make(chain=chain_make("edge", slo_p99_ms=0.001)), "ended")


def test_only_plans_of_the_chain_have_a_preview():
    other = plan_of(runnable("other", ("monitor",)))
    runnable("edge", ("monitor",))
    client = session_client("viewer")
    for plan in (other.pk, "", "x", "²", "9" * 30):
        assert client.get(f"/chains/edge/?part=preview&plan={plan}").status_code == 404
