"""Finds chains of other software that drop a gateway's services to its own LAN, or traffic that it routes there."""

import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import permutations
from typing import Final, NamedTuple

from apps.wan.diagnostics.agent.checks.firewall_checks import (
    PERSIST,
    REPLIES,
    accept_command,
    base_chains,
    chain_title,
)
from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.diagnostics.engine.firewall import Packets, Table, Value, range_of, verdicts_of
from apps.wan.formats.gateway_spec import STANDBY_INTERFACE, STANDBY_PORT, SYNC_PORT, GatewaySettings
from apps.wan.formats.lan_spec import PROTOCOLS, PROVIDERS, LanSpec
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import TRUSTED

# A finding has a limited length. Once these are run, it lists the next ones.
_MAX_COMMANDS: Final = 12
_NEW: Final[Packets] = {"family": ["ip"], "state": ["new"], "status": [""]}
_TRANSLATED: Final = "ct status dnat", "-m conntrack --ctstate DNAT"


class _Need(NamedTuple):
    """Traffic that fails if a chain drops all ``variants``, and the matches for nft and iptables that allow it."""

    name: str
    variants: Sequence[Packets]
    matches: Sequence[tuple[str, str]]


def check_lan(
    tables: Sequence[Table], settings: GatewaySettings, uplinks: Collection[str]
) -> Iterator[Result]:
    """Yield a failure for each chain that certainly drops some of it."""
    for hook, needs in (("input", _services(settings)), ("forward", _routed(settings.lan, uplinks))):
        chains = list(base_chains(tables, hook))
        listed = list(needs) if chains else []
        for table, chain in chains:
            dropped = [
                need
                for need in listed
                if all(verdicts_of(table, chain, {**_NEW, **each}) == {"drop"} for each in need.variants)
            ]
            if names := ", ".join(dict.fromkeys(need.name for need in dropped)):
                matches = dict.fromkeys(match for need in dropped for match in need.matches)
                commands = "; ".join(
                    [accept_command(table, chain, *match) for match in matches][:_MAX_COMMANDS]
                )
                fix = f"Run `{commands}`. {PERSIST}"
                yield Result("lan", "failed", f"{chain_title(table, chain)} drops {names}.", fix)


def _services(settings: GatewaySettings) -> Iterator[_Need]:
    for network in settings.lan.networks:
        services = [("DHCP", "udp", 67)] if network.dhcp else []
        services += [("DNS", "udp", 53), ("DNS", "tcp", 53)] if settings.lan.has_resolver else []
        for name, protocol, port in services:
            match = _arriving(network.device, f"{protocol} dport {port}", f"-p {protocol} --dport {port}")
            yield _Need(
                name, [{"iif": [network.device], "protocol": [protocol], "dport": [(port, port)]}], [match]
            )
    if settings.standby:
        interface = settings.standby.addresses[0][0]
        spellings: list[Value] = ["vrrp", "112", (112, 112)]
        variants: list[Packets] = [{"iif": [interface], "protocol": [each]} for each in spellings]
        yield _Need("VRRP", variants, [_arriving(interface, "meta l4proto 112", "-p 112")])
        for name, port in ((interface, STANDBY_PORT), (STANDBY_INTERFACE, SYNC_PORT)):
            match = _arriving(name, f"udp dport {port}", f"-p udp --dport {port}")
            packets: Packets = {"iif": [name], "protocol": ["udp"], "dport": [(port, port)]}
            yield _Need("the tunnel to the other gateway", [packets], [match])


def _routed(lan: LanSpec, uplinks: Collection[str]) -> Iterator[_Need]:
    for source, target in permutations(lan.networks, 2):
        if source.zone == TRUSTED:
            packets: Packets = {
                "protocol": ["tcp", "udp"],
                "iif": [source.device],
                "oif": [target.device],
                "saddr": [range_of(source.address)],
                "daddr": [range_of(target.address)],
            }
            match = _arriving(source.device, f'oifname "{target.device}"', f"-o {shlex.quote(target.device)}")
            yield _Need("connections between LAN networks", [packets], [REPLIES, match])
    for forward in lan.forwards if uplinks else ():
        devices = [each.device for each in lan.networks if containing(forward.target, each.prefixes)]
        if forward.via == PROVIDERS:
            packets = {
                "protocol": PROTOCOLS[forward.protocol],
                "status": ["dnat"],
                "iif": list(uplinks),
                "oif": devices,
                "daddr": [range_of(forward.target)],
            }
            # For iptables, translation is a state.
            yield _Need("port forwards", [packets, {**packets, "state": ["dnat"]}], [_TRANSLATED])


def _arriving(interface: str, nft_match: str, iptables_match: str) -> tuple[str, str]:
    return f'iifname "{interface}" {nft_match}', f"-i {shlex.quote(interface)} {iptables_match}"
