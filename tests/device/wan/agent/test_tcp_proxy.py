"""TCP of a host without Multipath TCP, between two real gateways with and without the proxy."""

import re
import sys
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from tests.bed.wan_specs import ROLE
from tests.device.wan.agent.branch import LINKS, Branch, gateway_spec, running_branch
from tests.device.wan.agent.plain_tcp import END_PORT, PORTS
from tests.support.confined import assert_status_confined
from tests.support.waiting import wait_until

PLAIN = [sys.executable, "-m", "tests.device.wan.agent.plain_tcp"]
HOSTS = {"branch-legacy": "10.1.1.20", "hq-server": "10.2.0.10"}
SITES = [f"10.1.{index}.0/24" for index in (1, 2, 3)], ["10.2.0.0/24"]
PROXIES: dict[str, dict[str, Any]] = {
    "gw-a": {
        "hosts": SITES[0],
        "peer_hosts": SITES[1],
        "addresses": ["10.1.1.1", "10.1.2.1", "10.1.3.1"],
        "peer": "10.2.0.1",
        "bypass_ports": [PORTS[1]],
        "bypass_prefixes": ["10.2.0.1/32", "10.2.0.0/30"],
    },
    "gw-b": {
        "hosts": SITES[1],
        "peer_hosts": SITES[0],
        "addresses": ["10.2.0.1"],
        "bypass_prefixes": ["10.1.1.1/32"],
    },
}
# The fibre alone carries the first second of a transfer.
SIZE = 12_000_000
MULTIPLIER = 50  # no test here cuts a link
TAKING = re.compile(r"127\.78\.0\.0:\d+ .*pid=(\d+)")


def switch(branch: Branch, *gateways: str) -> None:
    """Have these gateways carry TCP, and no others. A branch alone does not apply that, so this does not wait."""
    for name in reversed(PROXIES):
        spec = gateway_spec(name[-1], MULTIPLIER)
        branch.journals[name].want(ROLE, spec | {"proxy": PROXIES[name]} if name in gateways else spec)


def proxy_pid(branch: Branch, gateway: str) -> str:
    """Return the number of the process that takes connections there; empty: nobody."""
    found = TAKING.search(branch.output(gateway, "ss -tlnp"))
    return found[1] if found else ""


def ask(branch: Branch, host: str, action: str, *words: int) -> str:
    """Return what a host without Multipath TCP hears from the one at the other site."""
    (server,) = (address for name, address in HOSTS.items() if name != host)
    answer = branch.lab.exec(host, [*PLAIN, action, server, *map(str, words)], timeout_s=120)
    assert answer["exit_code"] == 0, answer
    return str(answer["stdout"])


def carried_bytes(branch: Branch, way: str) -> dict[str, int]:
    """Return what each link has carried in a direction."""
    links = branch.lab.status()["links"]
    return {link["name"]: link["counters"][way]["bytes_out"] for link in links if link["name"] in LINKS}


def links_used(branch: Branch, host: str = "branch-legacy", port: int = PORTS[0]) -> set[str]:
    """Send something from that host; return the links that carried a good part of it."""
    way = "ab" if host == "branch-legacy" else "ba"
    before = carried_bytes(branch, way)
    count, seen, own = ask(branch, host, "send", port, SIZE).split()
    assert (int(count), seen) == (SIZE, own), "all bytes came, and the server sees the host itself"
    return {name for name, size in carried_bytes(branch, way).items() if size - before[name] > SIZE / 20}


@pytest.fixture(scope="module")
def whole_branch():
    with running_branch(MULTIPLIER) as branch:
        yield branch


@pytest.fixture(scope="module")
def threads(whole_branch: Branch) -> Iterator[ThreadPoolExecutor]:
    """Threads to wait in, of which two wait for the servers at either site."""
    with ThreadPoolExecutor() as pool:
        serving = [pool.submit(whole_branch.lab.exec, name, [*PLAIN, "serve"], 900.0) for name in HOSTS]
        for name in HOSTS:
            wait_until(
                lambda name=name: f":{PORTS[1]}" in whole_branch.output(name, "ss -tln"),  # type: ignore[misc]
                f"{name} listens",
            )
        yield pool
        for name in HOSTS:
            ask(whole_branch, name, "hold", END_PORT)
        assert [server.result()["exit_code"] for server in serving] == [0, 0]


@pytest.fixture
def proxied(branch: Branch, threads: ThreadPoolExecutor) -> Branch:
    """The branch while both gateways carry TCP. Proxies that run already stay."""
    branch.configure(lambda side: gateway_spec(side, MULTIPLIER) | {"proxy": PROXIES[f"gw-{side}"]})
    wait_until(lambda: all(proxy_pid(branch, name) for name in PROXIES), "both gateways take connections")
    return branch


def assert_nothing_is_left(branch):
    for name in PROXIES:
        wait_until(
            lambda name=name: "0x4e440001" not in branch.output(name, "ip rule"), f"{name} has no rule"
        )
        assert "proxy" not in branch.output(name, "nft list tables")
        assert branch.output(name, "ip mptcp endpoint") == ""
        assert "subflows 2" in branch.output(name, "ip mptcp limits")


def held(branch: Branch, threads: ThreadPoolExecutor) -> "Future[str]":
    """Begin a connection that nobody ends; return what the host will hear."""
    answer = threads.submit(ask, branch, "branch-legacy", "hold", PORTS[0])
    wait_until(lambda: f":{PORTS[0]}" in branch.output("gw-a", "ss -tn state established"), "it is carried")
    return answer


def test_a_connection_from_the_headquarters_uses_all_links(proxied: Branch) -> None:
    assert {"fiber", "dsl"} <= links_used(proxied, "hq-server")


def test_a_download_uses_all_links(proxied: Branch) -> None:
    before = carried_bytes(proxied, "ba")
    assert int(ask(proxied, "branch-legacy", "fetch", PORTS[0], SIZE)) == SIZE
    after = carried_bytes(proxied, "ba")
    assert min(after[name] - before[name] for name in ("fiber", "dsl")) > SIZE / 20


@pytest.mark.parametrize("host", HOSTS)
@pytest.mark.long
def test_a_client_connects_only_if_its_server_accepts(proxied, host):
    (server,) = HOSTS.keys() - {host}
    assert ask(proxied, host, "hold", 8009) == "ConnectionRefusedError"
    rule = "type filter hook input priority 0 ; tcp dport 8009 drop"
    proxied.output(server, f"nft table ip silent {{ chain input {{ {rule} ; }} ; }}")
    try:
        assert ask(proxied, host, "try", 8009) == "TimeoutError"
        slow = f"tcp dport {PORTS[0]} tcp flags == syn numgen inc mod 3 != 2 drop"
        proxied.output(server, f"nft add rule ip silent input {slow}")
        assert {"fiber", "dsl"} <= links_used(proxied, host), "a server may take seconds"
    finally:
        proxied.output(server, "nft delete table ip silent")


def test_the_proxy_is_confined(proxied: Branch) -> None:
    status = proxied.output("gw-a", f"cat /proc/{proxy_pid(proxied, 'gw-a')}/status")
    assert_status_confined(status, "net_raw", "net_bind_service")


def test_what_goes_past_the_proxy_uses_one_link(proxied: Branch) -> None:
    assert links_used(proxied, port=PORTS[1]) == {"fiber"}


def test_a_gateway_speaks_for_the_hosts_of_its_site_only(proxied: Branch) -> None:
    strangers = {**PROXIES["gw-b"], "peer_hosts": ["10.7.0.0/24"]}
    proxied.journals["gw-b"].want(ROLE, gateway_spec("b", MULTIPLIER) | {"proxy": strangers})
    wait_until(
        lambda: ask(proxied, "branch-legacy", "send", PORTS[0], 1) == "ConnectionRefusedError",
        "it is refused",
    )
    switch(proxied)
    assert_nothing_is_left(proxied)


@pytest.mark.long
def test_what_is_carried_goes_on_when_the_proxy_is_switched_off(
    proxied: Branch, threads: ThreadPoolExecutor
) -> None:
    answer = threads.submit(ask, proxied, "branch-legacy", "send", PORTS[0], 2 * SIZE)
    wait_until(lambda: f":{PORTS[0]}" in proxied.output("gw-a", "ss -tn state established"), "it is carried")
    switch(proxied)
    wait_until(lambda: not proxy_pid(proxied, "gw-a"), "the gateway takes nothing")
    assert not answer.done()
    assert answer.result().startswith(f"{2 * SIZE} ")
    assert_nothing_is_left(proxied)


@pytest.mark.long
def test_the_rules_are_repaired_while_the_last_connections_drain(proxied, threads):
    answer, pid = held(proxied, threads), proxy_pid(proxied, "gw-a")
    switch(proxied)
    try:
        wait_until(lambda: not proxy_pid(proxied, "gw-a"), "the gateway accepts no new connections")
        proxied.output("gw-a", "nft delete table ip nfvportal_wan_proxy")
        proxied.output("gw-a", "ip rule delete priority 1")
        wait_until(lambda: "0x4e440001" in proxied.output("gw-a", "ip rule"), "the rule is back")
        wait_until(lambda: "proxy" in proxied.output("gw-a", "nft list tables"), "the table is back")
        assert not answer.done()
    finally:
        proxied.output("gw-a", f"kill -KILL {pid}")
    assert_nothing_is_left(proxied)


@pytest.fixture
def firewall(proxied: Branch, request: pytest.FixtureRequest) -> Iterator[None]:
    """A firewall of the branch's gateway that refuses what nobody has allowed."""
    rules = (
        "table ip operators",
        "chain ip operators input { type filter hook input priority filter ; }",
        f"rule ip operators input iifname lan0 tcp dport {PORTS[0]} tcp flags syn {request.param}",
    )
    for rule in rules:
        proxied.output("gw-a", f"nft add {rule}")
    yield
    proxied.output("gw-a", "nft delete table ip operators")
    switch(proxied)  # it would remember the port
    assert_nothing_is_left(proxied)


@pytest.mark.parametrize("firewall", ["drop", "reject with icmp type admin-prohibited"], indirect=True)
@pytest.mark.usefixtures("firewall")
@pytest.mark.long
def test_a_firewall_that_keeps_hosts_from_the_proxy_does_not_cut_them_off(proxied: Branch) -> None:
    proxied.lab.exec("branch-legacy", [*PLAIN, "send", HOSTS["hq-server"], str(PORTS[0]), "1"], timeout_s=120)
    assert links_used(proxied) == {"fiber"}
    wait_until(
        lambda: any(
            f"port {PORTS[0]} from lan0" in state["pairs"][0]["problem"]
            for state in proxied.journals["gw-a"].news("wan.gateway.state")
        ),
        "it says so",
    )


def test_the_proxy_is_no_way_around_a_firewall_for_forwarded_packets(proxied: Branch) -> None:
    for rule in (
        "table ip operators",
        "chain ip operators through { type filter hook forward priority filter ; }",
        "rule ip operators through tcp dport 445 drop",
        "chain ip operators input { type filter hook input priority filter ; }",
    ):
        proxied.output("gw-a", f"nft add {rule}")
    try:
        wait_until(lambda: not proxy_pid(proxied, "gw-a"), "the gateway takes nothing")
        assert links_used(proxied) == {"fiber"}
        proxied.output("gw-a", "nft add rule ip operators input meta mark 0x4e440001 tcp dport 445 drop")
        wait_until(lambda: proxy_pid(proxied, "gw-a"), "the firewall knows of the proxy")
    finally:
        proxied.output("gw-a", "nft delete table ip operators")


def test_routing_rules_of_the_operator_s_own_do_not_take_from_the_proxy(proxied: Branch) -> None:
    rule = f"from {HOSTS['branch-legacy']} lookup 500 priority 100"
    proxied.output("gw-a", "ip route add default via 192.0.2.2 table 500")
    proxied.output("gw-a", f"ip rule add {rule}")
    try:
        assert {"fiber", "dsl"} <= links_used(proxied)
    finally:
        proxied.output("gw-a", f"ip rule delete {rule}")
        proxied.output("gw-a", "ip route flush table 500")


@pytest.mark.parametrize("host", HOSTS)
@pytest.mark.long
def test_nothing_is_taken_while_the_other_gateway_does_not_answer(proxied: Branch, host: str) -> None:
    gateway = "gw-a" if host == "branch-legacy" else "gw-b"
    switch(proxied, gateway)
    wait_until(lambda: not proxy_pid(proxied, gateway), "the gateway takes nothing")
    assert links_used(proxied, host) == {"fiber"}
    switch(proxied)
    assert_nothing_is_left(proxied)


@pytest.mark.parametrize("victim", ["gw-a", "gw-b"])
@pytest.mark.long(unless=["a"])
def test_death_resets_what_was_carried_and_holds_up_nobody_else(
    proxied: Branch, threads: ThreadPoolExecutor, victim: str
) -> None:
    answer = held(proxied, threads)
    proxied.output(victim, f"kill -KILL {proxy_pid(proxied, victim)}")
    assert answer.result().startswith("reset"), "nobody takes half a file for a whole one"
    sent = ask(proxied, "branch-legacy", "send", PORTS[0], 1000)
    assert sent.startswith("1000 "), "new connections go on, by whatever way there is"
    wait_until(lambda: {"fiber", "dsl"} <= links_used(proxied), "all links are used again")


@pytest.mark.long
def test_the_proxy_drains_when_its_agent_is_killed_and_ends_with_the_role(proxied, threads):
    answer, old = held(proxied, threads), proxy_pid(proxied, "gw-a")
    proxied.lab.agent_kill("gw-a")
    wait_until(lambda: proxy_pid(proxied, "gw-a") not in ("", old), "a new process takes connections")
    wait_until(lambda: {"fiber", "dsl"} <= links_used(proxied), "all links are used again")
    assert ask(proxied, "branch-legacy", "hold", 8009) == "ConnectionRefusedError"
    assert not answer.done()
    proxied.journals["gw-a"].withdraw(ROLE)
    assert answer.result().startswith("reset")
    switch(proxied)
    assert_nothing_is_left(proxied)
