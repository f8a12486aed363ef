"""Packets that match a signature pass real forwarders, and their alerts appear on the chain's open page."""

import sys
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from nfvportal.lab.client import LabClient
from tests.bed.client import Operator
from tests.bed.pages import WatchedPage
from tests.bed.portal import WholePortal
from tests.system.pages.chain_editor import call
from tests.system.pages.looks import assert_all_looks

pytestmark = pytest.mark.long

GENERATOR, SINK = "10.9.0.10", "10.9.0.20"
MARKUP = "<b>marker</b>"
NFS = [
    {"name": "watch", "type": "ids", "params": {"signatures": [{"name": MARKUP, "pattern": "suspicious"}]}},
    {"name": "guard", "type": "ips", "params": {"signatures": [{"name": "exploit", "pattern": "evil"}]}},
]
SEND = """
import socket, sys
link = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
link.bind(("", 4000))
for text in sys.argv[2:]:
    link.sendto(text.encode(), (sys.argv[1], 9))
"""


@pytest.fixture
def operator(portal: WholePortal, admin_page: Page) -> Iterator[Operator]:
    """The operator of a live chain ``alerting``."""
    made = portal.operator
    body = {"name": "alerting", "nfs": NFS, "rate_pps": 100, "replan": "off", "match": {"proto": "udp"}}
    made.send("POST", "chains/chains/", body, status=201)
    made.apply("alerting")
    yield made
    admin_page.close()
    if (made.get("chains/chains/alerting/")["deployment"] or {}).get("is_active"):
        made.run_job("chains/chains/alerting/remove/")
    call(admin_page, "DELETE", "chains/alerting/", headers={"If-Match": "*"})


def test_alerts_of_both_directions_appear_live(
    operator: Operator, lab: LabClient, admin_page: Page, watched: WatchedPage
) -> None:
    def send(node: str, target: str, *texts: str) -> None:
        assert lab.exec(node, [sys.executable, "-c", SEND, target, *texts])["exit_code"] == 0

    watched.open("/chains/alerting/")
    admin_page.get_by_role("tab", name="Alerts").click()
    expect(admin_page.locator("#alert-rows-box")).to_contain_text("No alerts")
    rows = admin_page.locator("#alert-rows tr")
    # The sink's ICMP errors quote the payload, and so raise alerts too: look at the oldest of each signature.
    watch, guard = (
        rows.filter(has_text=nf).last.locator("> :nth-child(n+2):nth-child(-n+8)")
        for nf in ("watch", "guard")
    )

    send("dc-generator", SINK, "clean", "suspicious")
    expect(watch).to_have_text(
        [MARKUP, "medium", "not blocked", "udp", f"{GENERATOR}:4000", f"{SINK}:9", "watch"]
    )
    send("dc-sink", GENERATOR, "evil")
    expect(guard).to_have_text(
        ["exploit", "medium", "blocked", "udp", f"{SINK}:4000", f"{GENERATOR}:9", "guard"]
    )

    send("dc-generator", SINK, *["suspicious"] * 100, "evil")
    expect(rows.filter(has_text="exploit")).to_have_count(2)
    operator.run_job("chains/chains/alerting/remove/")  # reports the suppressed alerts at once
    expect(rows.filter(has_text="suppressed by the rate limit").first).to_be_visible()
    listed = operator.get("chains/chains/alerting/alerts/?page_size=200")["results"]
    assert sum(row["suppressed_count"] for row in listed) > 0

    admin_page.emulate_media(reduced_motion="reduce")
    admin_page.reload()
    expect(rows.filter(has_text="exploit")).to_have_count(2)
    assert_all_looks(admin_page, "the Alerts tab")
    watched.open("/events/?kind=chains.nf_alert")
    expect(admin_page.locator("main")).to_contain_text(f"signature {MARKUP} matched udp {GENERATOR}:4000")
