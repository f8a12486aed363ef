"""The tools of a gateway: who may run them, their limits, and the agent's own checks."""

import asyncio
import logging
import socket
import struct

import pytest
from django.contrib.auth.models import User

from apps.wan.diagnostics.agent.tools.capture import IPV4, IPV6, headers_of
from apps.wan.diagnostics.agent.tools.runner import Tools
from apps.wan.history.portal.models import ToolRun
from apps.wan.reservations.engine.yielding_rate import YieldingRate
from apps.wan.shared.agent.part import GatewayState
from apps.wan.tasks import run_tool
from nfvportal.agent.capture_permission import captures_set
from nfvportal.agent.recent_log import RecentLog, recent_lines
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import Link
from tests.support.people import session_client

PATH = "/api/v1/wan/tool-runs/"


def start(client, tool, gateway="gw-a", **arguments):
    return client.post(PATH, {"gateway": gateway, "tool": tool, "arguments": arguments}, "application/json")


@pytest.mark.parametrize(
    ("tool", "arguments", "word"),
    [
        ("traceroute", {"target": "a; reboot"}, "target"),
        ("dns", {"target": "-f"}, "target"),
        ("dns", {"target": "a.test", "command": "id"}, "command"),
        ("capture", {"interface": "lan0", "duration_s": 61}, "duration_s"),
        ("speed", {"link": "none"}, "link"),
        ("shell", {}, "tool"),
    ],
)
def test_bad_arguments_are_named(pair, tool, arguments, word):
    response = start(session_client("admin"), tool, **arguments)
    assert (response.status_code, word in response.content.decode()) == (400, True)


def test_logs_and_captures_are_for_administrators(pair):
    admin, operator = session_client("admin"), session_client("operator")
    assert [start(operator, "log").status_code, start(operator, "capture", interface="lan0").status_code] == [
        403
    ] * 2
    run = start(admin, "capture", interface="lan0").json()
    ToolRun.objects.update(state="done", result={"packet_count": 0}, file=b"pcap")
    assert operator.get(PATH).json()["results"] == []
    assert b"Download" not in operator.get("/wan/gateways/gw-a/tools/", follow=True).content
    assert b"Download" in admin.get("/wan/gateways/gw-a/tools/", follow=True).content
    assert operator.get(f"{PATH}{run['id']}/file/").status_code == 404
    assert admin.get(f"{PATH}{run['id']}/file/").content == b"pcap"
    assert AuditEntry.objects.filter(action__in=["wan.tool_capture", "wan.tool_download"]).count() == 2
    ToolRun.objects.update(created_at="2026-01-01T00:00Z")
    assert admin.get(f"{PATH}{run['id']}/file/").status_code == 404


def test_a_tool_needs_access_to_its_site_and_runs_alone(pair):
    client = session_client("operator")
    SiteLimit.objects.create(user=User.objects.get(), site=pair.gateway_a.site)
    codes = [start(client, "dns", each, target="a.test").status_code for each in ("gw-b", "gw-a", "gw-a")]
    assert codes == [400, 202, 409]
    run_tool(ToolRun.objects.get().pk)
    assert client.get(PATH).json()["results"][0]["error"] == "The agent of gw-a is offline."


def test_a_speed_test_on_a_metered_link_needs_a_confirmation(pair):
    Link.objects.filter(name="lte").update(monthly_gb=10)
    client = session_client("operator")
    assert b"lte is metered" in start(client, "speed", link="lte").content
    assert start(client, "speed", link="lte", is_confirmed=True).status_code == 202


def test_the_owner_can_forbid_captures(tmp_path):
    tools = Tools(GatewayState(), tmp_path / "wan.gateway", dict)
    for is_allowed, words in ((False, "owner has forbidden"), (True, "must be one of")):
        captures_set(tmp_path, is_allowed=is_allowed)
        with pytest.raises(InvalidInputError, match=words):
            asyncio.run(tools.run("capture", {"interface": "missing0"}))


def test_headers_end_before_the_payload():
    tcp = struct.pack("!HH8xB19x", 1, 2, 8 << 4)
    ipv4 = struct.pack("!B8xB10x", 0x45, socket.IPPROTO_TCP)
    ipv6 = struct.pack("!6xB33x", 0) + struct.pack("!B7x", socket.IPPROTO_TCP)
    fragment = ipv4[:6] + b"\0\1" + ipv4[8:]
    packets = ((IPV4, ipv4 + tcp), (IPV6, ipv6 + tcp), (IPV4, fragment), (0x88CC, b""))
    assert [headers_of(kind, each + b"secret" * 9).size_bytes for kind, each in packets] == [52, 80, 20, 0]


def test_the_log_has_no_secrets():
    key = "Ab0+/" * 8 + "Ab0="
    for text in (f"peer {key} failed", "Authorization: Bearer abc", '{"probe_key": "abc def"}'):
        RecentLog().emit(logging.makeLogRecord({"msg": text}))
    lines = " ".join(recent_lines()[-3:])
    assert (lines.count("[removed]"), "abc" in lines, key[:4] in lines) == (3, False, False)


def test_a_speed_test_fills_an_idle_link_and_yields_to_another_sender():
    """The other sender keeps a queue of 50 ms, as TCP does in an ordinary buffer."""
    rate, link_bps, queue_s, rates_bps = YieldingRate(), 20e6, 0.0, []
    for step in range(300):
        queue_s = max(0.05 * (step >= 200), queue_s + 0.05 * (rate.rate_bps / link_bps - 1))
        rates_bps.append(min(link_bps, rate.step(min(link_bps, rate.rate_bps), queue_s, has_loss=False)))
    assert sum(rates_bps[100:200]) / 100 > 0.9 * link_bps
    assert max(rates_bps[215:]) < 0.05 * link_bps
