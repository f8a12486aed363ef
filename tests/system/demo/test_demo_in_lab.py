"""The default demo on a whole portal: all apps become live without help."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from markdown_it import MarkdownIt
from playwright.sync_api import expect

from apps.chains.seeds import HYBRID, SURICATAS
from apps.chains.services.split_demo import has_suricata
from nfvportal.portal.web.manual.pages import DOCS_DIR
from tests.bed.pages import watched_page
from tests.bed.portal import WholePortal
from tests.support.chromium import MISSING, chromium, chromium_path
from tests.support.live_demo import LIVE, alarms_opened
from tests.support.waiting import wait_until


def test_demo_starts_with_a_hybrid_chain_and_without_an_alarm(portal: WholePortal) -> None:
    merging = """
        SELECT DISTINCT c.name FROM chains_hoplatest h JOIN chains_chain c ON c.id = h.chain_id
        WHERE counters->>'kind' = 'merge' AND (counters->>'out')::bigint > 0
    """
    parallel = {(HYBRID,), (SURICATAS,)} if has_suricata() else {(HYBRID,)}
    wait_until(lambda: set(portal.ask(merging)) == parallel, "packets pass the merges", every_s=0.5)
    assert alarms_opened(portal.ask) == []


@pytest.mark.skipif(chromium_path() is None, reason=MISSING)
def test_the_overview_shows_every_app_in_a_browser(portal):
    """It comes early and opens no app's page: heavy traffic leaves a slow machine no CPU time for Chromium."""
    with chromium() as browser, watched_page(browser, portal.url) as watched:
        watched.log_in("admin", portal.password)
        expect(watched.page.locator("#live-status .state")).to_have_text("live")
        for app in (*LIVE, "slices"):
            expect(watched.page.locator(f'main a[href^="/{app}/"]:visible').first).to_be_visible()


def test_one_button_shows_the_split_signature(portal: WholePortal) -> None:
    portal.operator.browser.request(
        "POST", "/chains/demo/split-signature/", b"", "application/x-www-form-urlencoded"
    )
    job = "SELECT error, result FROM jobs_job WHERE kind = 'chains.split_demo' AND finished_at IS NOT NULL"
    ((error, result),) = wait_until(lambda: portal.ask(job), "the job ends", every_s=0.5)
    assert not error
    assert [run["received"] for run in result["runs"]] == ["NFVPORTAL-TEST-MARKER-0001", "NFVPORTAL-TES"]
    alarms = "SELECT words FROM alarms_alarm WHERE kind = 'chains.signature_matched'"
    ((message,),) = wait_until(lambda: portal.ask(alarms), "the alarm opens", every_s=0.5)
    assert re.search(r"Test marker.*: blocked.*10.1.1.30.* over fiber; 10.1.2.30.* over dsl", message)
    wait_until(
        lambda: "10.1.2.30" in portal.lab().exec("gw-a", ["nft", "list", "ruleset"])["stdout"],
        "the branch's enforcer blocks the connection",
        every_s=0.5,
    )


def test_the_demo_has_a_slice_and_the_tour_adds_one_with_a_chain(portal: WholePortal) -> None:
    portal.operator.submit(
        "/slices/add/", action="save", name="cameras", source="branch", destination="hq", protocol="udp",
        destination_prefix="10.2.0.200", destination_ports=6000, guaranteed_bps="5 Mbit/s", functions="monitor",
        priority=100, latency_percentile=95, packet_bytes=1200, source_prefix="10.1.1.0/24",
    )  # fmt: skip
    met = "SELECT name FROM slices_slice JOIN slices_assurance ON id = slice_id WHERE reading->>'verdict' = 'met'"
    wait_until(
        lambda: sorted(portal.ask(met)) == [("cameras",), ("voice",)],
        "both slices are delivered",
        every_s=0.5,
    )
    portal.operator.submit("/slices/cameras/edit/", action="delete")
    chain = "SELECT 1 FROM chains_chain WHERE name = 'slice-cameras'"
    wait_until(lambda: not portal.ask(chain), "its chain is removed", every_s=0.5)


NEW_TOKEN = """
from nfvportal.portal.accounts.services import api_token_create
print(api_token_create(user=User.objects.get(username="admin"), name="tour", days=1, can_write=True)[1])
"""
# A fragment of each of the tour's commands, in order, and a query that becomes true once it has had its effect.
TOUR = {
    "fiber blackhole": "SELECT count(*) > 0 FROM wan_failoverevent",
    "etcd3-ring3 blackhole": "SELECT count(*) > 0 FROM alarms_alarm WHERE words LIKE '%etcd-3%'",
    "clear etcd3-ring3": LIVE["cluster"],
    "/api/v1/": "SELECT last_used_at IS NOT NULL FROM accounts_apitoken",
    "fiber loss": "SELECT count(*) > 0 FROM wan_lanhost WHERE name = 'branch-host'",
}


def test_the_commands_of_the_tour(portal: WholePortal) -> None:
    environment = {
        **portal.environment,
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PORTAL": portal.url.rstrip("/"),
        "TOKEN": portal.manage("shell", "-v", "0", "-c", NEW_TOKEN).strip(),
        "no_proxy": "localhost",
    }
    tokens = MarkdownIt().parse((DOCS_DIR / "tour.md").read_text())
    scripts = [token.content for token in tokens if token.type == "fence"]
    for script, (fragment, effect) in zip(scripts, TOUR.items(), strict=True):
        assert fragment in script
        done = subprocess.run(
            ["sh", "-ec", script], env=environment, text=True, capture_output=True, timeout=120, check=False
        )
        assert done.returncode == 0, script + done.stderr
        wait_until(lambda effect=effect: portal.ask(effect) == [(True,)], fragment, every_s=0.5)
    portal.lab().clear("fiber")
    # The tour has requested full traffic, which would slow down the next test.
    portal.operator.browser.request("POST", "/api/v1/lab/traffic/", b'{"duration_s": 0}', "application/json")
