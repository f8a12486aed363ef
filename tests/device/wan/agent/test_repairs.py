"""The building blocks of reconciliation on a real kernel: what counts as a difference, and what as a repair."""

import asyncio
import socket
from pathlib import Path

import pytest

from apps.wan.bonding.agent import host
from apps.wan.gateway.agent import role as gateway
from nfvportal.datapath.linux import kernel_watch
from nfvportal.datapath.linux.kernel_watch import KernelWatch
from nfvportal.datapath.linux.netlink import ROUTE_UNREACHABLE, Route, Rule
from nfvportal.datapath.linux.nftables import NftTable, nft
from nfvportal.datapath.linux.policy_routes import PolicyRoutes, RouteChanges
from nfvportal.datapath.linux.repairs import RepairLog, record_repair
from nfvportal.datapath.linux.sysctls import ensure_sysctl, read_sysctl
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.web import eventually
from tests.unit.wan.agent.specs import GATEWAY, HOST, Context, add_wan_wires

TABLE = """table inet ours {
set ports { type inet_service; elements = { 9, 10 }; }
set seen { type inet_service; flags dynamic; size 10; }
chain out { type filter hook output priority 0; udp dport @ports counter add @seen { udp dport }; }
}"""

EVENT = "wan.state_repaired"


def repairs(context: Context) -> list[object]:
    return [data["what"] for event, data in context.events if event == EVENT]


@in_namespace
def test_every_change_to_a_table_is_undone() -> None:
    table = NftTable("ours")
    table.ensure(TABLE)
    expected = nft("list ruleset")
    for change in (
        "flush ruleset",
        "flush chain inet ours out",
        "insert rule inet ours out accept",
        "delete element inet ours ports { 9 }",
        "add chain inet ours out { policy drop; }",
        "add table inet ours { flags dormant; }",
        "add table ip ours",
    ):
        nft(change)
        context = Context()
        with RepairLog(EVENT, context.emit).collecting():
            table.ensure(TABLE)
        assert (nft("list ruleset"), repairs(context)) == (expected, ["nftables table ours"]), change
    NftTable("ours").ensure("")
    assert not nft("list ruleset")


@in_namespace
def test_traffic_other_tables_and_configuration_changes_are_no_repairs() -> None:
    table, context = NftTable("ours"), Context()
    with RepairLog(EVENT, context.emit).collecting(), socket.socket(type=socket.SOCK_DGRAM) as sender:
        assert table.ensure(TABLE)
        table.update("add element inet ours ports { 11 }")
        sender.sendto(b"", ("127.0.0.1", 9))
        nft("add table inet other; add chain inet other out; add rule inet other out accept")
        assert not table.ensure(TABLE)
        assert "packets 1 " in nft("list ruleset")
        assert table.ensure(TABLE.replace("9,", "8,"))
    assert not context.events


@in_namespace
def test_a_sysctl_is_repaired_only_if_its_wanted_value_stayed() -> None:
    context, name = Context(), "net/ipv4/ip_default_ttl"
    log = RepairLog(EVENT, context.emit)
    for value, expected in (("70", []), ("71", []), ("71", ["sysctl net.ipv4.ip_default_ttl"])):
        Path("/proc/sys", name).write_text("1")
        with log.collecting():
            ensure_sysctl(name, value)
        assert (read_sysctl(name), repairs(context)) == (value, expected)


@pytest.mark.parametrize(("everywhere", "target"), [("0.0.0.0/0", "10.9.0.1/32"), ("::/0", "fd00::1/128")])
@in_namespace
def test_policy_routes_read_back_as_written_and_leave_others_alone(everywhere: str, target: str) -> None:
    add_wan_wires()
    ip("route add 10.8.0.0/16 dev wan1 table 501 proto 201")
    before, owner = ip("route show table all"), PolicyRoutes("test", 201, {500})
    routes = [
        Route(target, 500, 0, 201, oif=socket.if_nametoindex("wan1")),
        Route(everywhere, 500, 0, 201, 4_000_000_000, ROUTE_UNREACHABLE),
    ]
    rules = [Rule(everywhere, 500, 90, 201, mark=4, mark_mask=12, target=target, suppress_length=0)]
    assert [owner.ensure(routes, rules) for _ in range(2)] == [RouteChanges({500}), RouteChanges()]
    ip(f"route replace {target} dev wan2 table 500 proto 201")
    owner.ensure(routes, rules)
    assert "dev wan1" in ip(f"route get {target} mark 5")
    owner.ensure([], [])
    assert ip("route show table all") == before
    assert "500" not in ip("-4 rule") + ip("-6 rule")


def test_reports_are_merged_and_the_third_within_ten_minutes_is_a_repetition() -> None:
    steps = [(0, "a"), (1, "a"), (2, "b"), (11, ""), (300, "a"), (400, "b"), (1000, "a")]
    context = Context()
    log = RepairLog(EVENT, context.emit, (at_s for at_s, _ in steps).__next__)
    for _, what in steps:
        with log.collecting():
            if what:
                record_repair(what)
    reported = [(data["what"], data["repeated"]) for _, data in context.events]
    assert reported == [("a", ""), ("a, b", ""), ("a", "a"), ("b", ""), ("a", "")]


@pytest.mark.parametrize(
    ("is_host", "change", "what"),
    [
        (False, "nexthop flush", "site nexthops, site routes"),
        (False, "rule flush protocol 200", "site rules"),
        (True, "address delete 10.1.2.10/24 dev lan0", "host addresses"),
        (True, "route flush table 20001", "host routes"),
    ],
)
@in_namespace
def test_a_notification_alone_starts_the_repair(is_host: bool, change: str, what: str) -> None:
    async def run() -> None:
        context = Context()
        role = host.Host(context) if is_host else gateway.Gateway(context)
        await role.apply(HOST if is_host else GATEWAY)
        await asyncio.sleep(
            3 * kernel_watch.SETTLE_S
        )  # so that the pass after the start does not do the repair
        ip(change)
        await eventually(lambda: bool(repairs(context)))
        assert repairs(context) == [what]
        await role.close()

    gateway.RECONCILE_EVERY_S = host.RECONCILE_EVERY_S = 3600
    add_wan_wires()
    add_wire("lan0", "10.1.1.10/24")
    asyncio.run(run())


@in_namespace
def test_passes_that_always_write_do_not_keep_waking_the_role(monkeypatch: pytest.MonkeyPatch) -> None:
    async def twenty_passes() -> None:
        watch = KernelWatch()
        with watch.listening():
            async with asyncio.timeout(1):
                for number in range(20):
                    ip(f"rule add priority {100 + number}")
                    await watch.wait(3600)

    monkeypatch.setattr(kernel_watch, "SETTLE_S", 0.001)
    monkeypatch.setattr(kernel_watch, "REST_FACTOR", 0)
    with pytest.raises(TimeoutError):
        asyncio.run(twenty_passes())
