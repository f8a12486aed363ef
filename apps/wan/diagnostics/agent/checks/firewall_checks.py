"""Finds chains of other software that drop or translate a gateway's traffic. It never changes them."""

import contextlib
import json
import shlex
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.diagnostics.engine.firewall import Packets, Table, range_of, verdicts_of
from apps.wan.diagnostics.engine.firewall_rules import iptables_tables, nft_table
from apps.wan.formats.pair_spec import TUNNEL_NAME, GatewayLink, PairSpec
from apps.wan.shared.agent.uplinks import NOT_LAN
from apps.wan.shared.engine.addresses import is_within, of_version
from nfvportal.datapath.linux.commands import CommandError, ProgramMissingError, run_command
from nfvportal.datapath.linux.conntrack import table_fill
from nfvportal.datapath.linux.nft_listing import nft_entries
from nfvportal.datapath.linux.nftables import FAMILIES
from nfvportal.datapath.linux.numbers import PROXY_MARK
from nfvportal.datapath.linux.uplinks import interface_addresses

HOOKS: Final = ("input", "forward", "postrouting")
IPTABLES: Final = {"ip": "iptables", "ip6": "ip6tables"}
CONNTRACK_FILL: Final = 0.9
OTHER_SITE: Final = "the other site"
REPLIES: Final = "ct state established,related", "-m conntrack --ctstate ESTABLISHED,RELATED"
PERSIST: Final = "Add the same to the firewall's saved configuration."


class Traffic(NamedTuple):
    """Packets between the LAN and one interface of a link. An empty tuple stands for unknown values.

    ``far_end`` is "the other site" or "the Internet".
    """

    link: str
    interface: str
    pattern: str
    far_end: str
    family: str
    lan: tuple[str, ...]
    local: tuple[str, ...]
    remote: tuple[str, ...]
    is_proxied: bool = False

    def packets(self, state: str, *, is_outbound: bool) -> Packets:
        """Return the TCP and UDP packets of one direction and connection state."""
        ends = [(self.lan, self.local), ((self.interface,), self.remote)]
        (iif, sources), (oif, targets) = ends if is_outbound else ends[::-1]
        return {
            "family": [self.family],
            "protocol": ["tcp", "udp"],
            "state": [state],
            "status": [""],
            "iif": iif,
            "oif": oif,
            "saddr": list(map(range_of, sources)),
            "daddr": list(map(range_of, targets)),
        }


def nft_tables() -> list[Table]:
    """Return the nftables tables of other software.

    Raises:
        OSError: they cannot be read.
    """
    try:
        listed = json.loads(run_command(["nft", "--json", "list", "chains"]))["nftables"]
    except ProgramMissingError:
        return [table for family in IPTABLES for table in _saved(family, "nft")]
    chains = [each["chain"] for each in listed if each.get("chain", {}).get("hook") in HOOKS]
    names = {(each["family"], each["table"]) for each in chains if not each["table"].startswith("nfvportal")}
    # nft cannot print the extensions in rules that iptables made. Those have chains with its names.
    families = {each["family"] for each in chains if each["name"] == each["hook"].upper()} & IPTABLES.keys()
    tables = [table for family in sorted(families) for table in _saved(family, "nft")]
    for family, name in sorted(names - {(table.family, table.name) for table in tables}):
        command = ["list", "table", family, name]
        # Some releases omit table flags from JSON, or garble them.
        if family in ("inet", *IPTABLES) and "flags dormant" not in run_command(["nft", "--terse", *command]):
            tables.append(nft_table(family, name, nft_entries((family, name))))
    return tables


def legacy_tables() -> list[Table]:
    """Return the tables of iptables-legacy. It runs no program unless the kernel has such tables."""
    tables = []
    for family in IPTABLES:
        with contextlib.suppress(OSError):
            if Path(f"/proc/thread-self/net/{family}_tables_names").read_text():
                tables += _saved(family, "legacy")
    return tables


def _saved(family: str, backend: str) -> list[Table]:
    program = f"{IPTABLES[family]}-{backend}"
    try:
        return iptables_tables(program, family, run_command([f"{program}-save"]))
    except CommandError:
        return []


def traffic_of(pairs: Collection[PairSpec]) -> Iterator[Traffic]:
    """Yield the traffic that the gateway must forward for some site pairs."""
    links = {link.interface for pair in pairs for link in pair.links}
    held = {name: prefixes for name, prefixes in interface_addresses().items() if name not in links}
    inner = tuple(
        name for name in held if held[name] and not TUNNEL_NAME.fullmatch(name) and not NOT_LAN.match(name)
    )
    for pair in pairs:
        for version, family in FAMILIES.items():
            branch = tuple(of_version(version, pair.subnets.values()))
            hub = tuple(of_version(version, pair.remote_prefixes))
            local, remote = (branch, hub) if pair.side == "a" else (hub, branch)
            lan = tuple(name for name in held if _has_address_in(held[name], local)) if local else ()
            is_proxied = version == 4 and pair.proxy is not None
            for link in pair.links if branch else ():
                pattern = f"{link.interface[:2]}*" if link.tunnel else link.interface
                yield Traffic(
                    link.name,
                    link.interface,
                    pattern,
                    OTHER_SITE,
                    family,
                    lan or inner,
                    local,
                    remote,
                    is_proxied,
                )
                if version == 4 and pair.side == "a" and pair.internet and pair.internet.uses("local"):
                    name = link.tunnel.underlay if link.tunnel and not link.tunnel.source else ""
                    if name:
                        yield Traffic(link.name, name, name, "the Internet", family, lan or inner, local, ())


def _has_address_in(addresses: Collection[str], prefixes: Collection[str]) -> bool:
    return any(is_within(each.partition("/")[0], prefix) for each in addresses for prefix in prefixes)


def check_forwarding(tables: Sequence[Table], traffic: Traffic) -> Iterator[Result]:
    """Yield a failure for each chain that allows no connection at all, and a warning if it may block some."""
    for table, chain in base_chains(tables, "forward"):
        directions = [
            (
                verdicts_of(table, chain, traffic.packets("new", is_outbound=is_outbound)),
                verdicts_of(table, chain, traffic.packets("established", is_outbound=not is_outbound)),
            )
            for is_outbound in ((True, False) if traffic.far_end == OTHER_SITE else (True,))
        ]
        if any("drop" in request | reply for request, reply in directions):
            is_blocked = all({"drop"} in direction for direction in directions)
            advice = "To allow them" if is_blocked else "Unless that is intended"
            effect = "drops all" if is_blocked else "may drop some"
            yield Result(
                "firewall",
                "failed" if is_blocked else "warning",
                f"{chain_title(table, chain)} {effect} TCP and UDP connections between the LAN and {traffic.far_end}.",
                f"{advice}, run `{_forward_commands(table, chain, traffic)}`. {PERSIST}",
                (traffic.link,),
            )


def check_proxy(tables: Sequence[Table], traffic: Traffic) -> Iterator[Result]:
    """Yield a warning for each forward chain that may drop TCP connections, which the proxy takes past it."""
    for table, chain in base_chains(tables, "forward"):
        for is_outbound in (True, False):
            packets = {**traffic.packets("new", is_outbound=is_outbound), "protocol": ["tcp"]}
            if "drop" in verdicts_of(table, chain, packets):
                message = f"{chain_title(table, chain)} does not see proxied connections."
                fix = (
                    f"Repeat its restrictions in an input chain (mark {PROXY_MARK:#x}) for connections from this "
                    "site, and in an output chain for those from the other site."
                )
                yield Result("proxy", "warning", message, fix, (traffic.link,))


def check_translation(tables: Sequence[Table], traffic: Traffic) -> Iterator[Result]:
    """Yield a failure for each chain that applies source NAT to traffic between the sites."""
    packets = traffic.packets("new", is_outbound=True)
    for table, chain in base_chains(tables, "postrouting"):
        if traffic.far_end == OTHER_SITE and verdicts_of(table, chain, packets) == {"nat"}:
            message = f"{chain_title(table, chain)} applies NAT between the sites, so connections break at a failover."
            fix = f"Exclude {traffic.pattern} from its masquerade or SNAT rule."
            yield Result("nat", "failed", message, fix, (traffic.link,))


def check_input(tables: Sequence[Table], pair: PairSpec, link: GatewayLink) -> Iterator[Result]:
    """Yield a failure for each chain that drops the tunnel or the probes of a link. For links that do not work."""
    ports = [(link.interface, pair.probe_port, "probes")]
    if link.tunnel and (pair.side == "b" or link.tunnel.source):
        ports.insert(0, (link.tunnel.underlay, link.tunnel.port, "tunnel"))
    for interface, port, purpose in ports:
        packets: Packets = {
            "family": ["ip"],
            "protocol": ["udp"],
            # Both ends send probes, so a stateful firewall may see the peer's as replies.
            "state": ["new"] if purpose == "tunnel" else ["new", "established"],
            "status": [""],
            "iif": [interface],
            "dport": [(port, port)],
        }
        for table, chain in base_chains(tables, "input"):
            if verdicts_of(table, chain, packets) == {"drop"}:
                command = accept_command(table, chain, f"udp dport {port}", f"-p udp --dport {port}")
                title = chain_title(table, chain)
                message = f"{title} drops UDP port {port} on {interface}, which carries the {purpose}."
                yield Result("tunnel", "failed", message, f"Run `{command}`. {PERSIST}", (link.name,))


def base_chains(tables: Sequence[Table], hook: str) -> Iterator[tuple[Table, str]]:
    """Yield table and name of each chain at a hook."""
    return ((table, chain) for table in tables for chain, (at, _) in table.hooks.items() if at == hook)


def chain_title(table: Table, chain: str) -> str:
    """Return a chain's name for the start of a message."""
    owner = ", set up by Docker" if "DOCKER-USER" in table.chains else ""
    return f"Firewall chain {chain} (table {table.family} {table.name}{owner})"


def _forward_commands(table: Table, chain: str, traffic: Traffic) -> str:
    name, word = traffic.pattern, shlex.quote(traffic.pattern.replace("*", "+"))
    inbound = f'iifname "{name}"', f"-i {word}"
    if traffic.far_end != OTHER_SITE:
        inbound = REPLIES
    outbound = f'oifname "{name}"', f"-o {word}"
    return f"{accept_command(table, chain, *inbound)}; {accept_command(table, chain, *outbound)}"


def accept_command(table: Table, chain: str, nft_match: str, iptables_match: str) -> str:
    """Return a command that the operator can run to accept packets ahead of the chain's other rules."""
    if any(rule.target == "DOCKER-USER" for rule in table.chains.get(chain, ())):
        chain = "DOCKER-USER"  # Docker keeps the rules of this chain
    if table.program == "nft":
        return shlex.join(["nft", f"insert rule {table.family} {table.name} {chain} {nft_match} accept"])
    option = "" if table.name == "filter" else f" -t {table.name}"
    return f"{table.program}{option} -I {chain} {iptables_match} -j ACCEPT"


def check_conntrack() -> Iterator[Result]:
    """Check that the connection tracking table has space. When it is full, the kernel drops new connections."""
    count, most = table_fill()
    if most and count >= CONNTRACK_FILL * most:
        message = (
            f"The connection tracking table is over {CONNTRACK_FILL:.0%} full; its limit is {most:,} entries."
        )
        command = f"sysctl net.netfilter.nf_conntrack_max={2 * most}"
        fix = f"Look for a host with unusually many connections, or run `{command}`."
        yield Result("conntrack", "warning", message, fix)
