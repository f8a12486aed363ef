"""Role ``wan.host``: one address per virtual subnet, one MPTCP subflow per address, one network interface.

That is all of WAN awareness on a host: its own kernel opens a subflow from every virtual subnet, and gateways decide
which link each rides on.
"""

import asyncio
import errno
import logging
import os
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv6Address,
    IPv6Interface,
    ip_address,
    ip_interface,
    ip_network,
)
from typing import Any

from apps.wan.bonding.engine.multipath_switches import HOST_SWITCHES, SINGLE_BUFFER_SWITCHES
from apps.wan.shared.engine.addresses import EVERYWHERE
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.checks import list_of, object_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.capabilities import adds_send_buffers
from nfvportal.datapath.linux.kernel_watch import KernelWatch
from nfvportal.datapath.linux.mptcp import MptcpEndpoint, MptcpKernel, Subflow, require_mptcp, switches_set
from nfvportal.datapath.linux.netlink import EXISTS, GONE, Address, Netlink, NetlinkError, Route, Rule
from nfvportal.datapath.linux.numbers import HOST_RULES, HOST_TABLES, SITE_PROTOCOL
from nfvportal.datapath.linux.policy_routes import PolicyRoutes
from nfvportal.datapath.linux.repairs import RepairLog, record_check

logger = logging.getLogger(__name__)
RECONCILE_EVERY_S = 5.0
SAMPLE_EVERY_S = 1.0
# For so long after new endpoints, connections that were being established or idle then get what they lack.
LOOK_AGAIN_S = 60.0
MAX_SUBFLOWS = 8
MAX_SAMPLED = 1000


@dataclass(frozen=True, slots=True)
class HostAddress:
    """This host's address in one virtual subnet, and the subnet's gateway."""

    index: int
    address: IPv4Interface | IPv6Interface
    gateway: IPv4Address | IPv6Address


@dataclass(frozen=True, slots=True)
class HostSpec:
    """What a host should have. Without addresses, as at a headquarters, the limits alone."""

    interface: str
    addresses: tuple[HostAddress, ...]
    subflow_limit: int
    add_addr_accepted: int


UNTOUCHED = HostSpec("", (), subflow_limit=2, add_addr_accepted=0)
"""What a kernel has that nobody has told anything."""


def parse_host_spec(spec: Mapping[str, Any]) -> HostSpec:
    """Return the checked spec.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    # A host without addresses, as at a headquarters, is sent no interface.
    interface = interface_of(
        "interface", spec.get("interface", "lo" if spec.get("addresses") == [] else None)
    )
    items = list_of("addresses", spec.get("addresses"), 0, MAX_SUBFLOWS, "addresses")
    addresses = tuple(_address(item, f"addresses[{at}]") for at, item in enumerate(items))
    if len({address.index for address in addresses}) != len(addresses):
        raise InvalidInputError("addresses", "must have different indices")
    return HostSpec(
        interface,
        addresses,
        whole_of("subflow_limit", spec.get("subflow_limit", MAX_SUBFLOWS), 0, MAX_SUBFLOWS),
        whole_of("add_addr_accepted", spec.get("add_addr_accepted", MAX_SUBFLOWS), 0, MAX_SUBFLOWS),
    )


def _address(value: object, field: str) -> HostAddress:
    item = object_of(field, value)
    index = whole_of(f"{field}.index", item.get("index"), 1, 255)
    try:
        address, gateway = ip_interface(str(item.get("address"))), ip_address(str(item.get("gateway")))
    except ValueError as error:
        raise InvalidInputError(
            field, "needs an address like 10.1.1.10/24 and a gateway like 10.1.1.1"
        ) from error
    if gateway not in address.network or address.network.num_addresses < 4:
        raise InvalidInputError(f"{field}.gateway", f"must be in {address.network}")
    return HostAddress(index, address, gateway)


class Host:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._spec = UNTOUCHED
        self._kernel = Netlink()
        self._mptcp = MptcpKernel()
        self._routes = PolicyRoutes("host", SITE_PROTOCOL, HOST_TABLES[1:])
        self._repairs = RepairLog("wan.state_repaired", context.emit)
        self._tasks: list[asyncio.Task[None]] = []
        self._switches = HOST_SWITCHES if adds_send_buffers() else SINGLE_BUFFER_SWITCHES
        self._is_ok, self._problem = False, ""
        self._look_until_s = 0.0

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Make the host match the spec and keep it so.

        Raises:
            InvalidInputError: a field breaks its limit, the interface does not exist, or the kernel refused something.
        """
        wanted = parse_host_spec(spec)
        if self._kernel.link(wanted.interface) is None:
            raise InvalidInputError("interface", f"{wanted.interface} does not exist on this device")
        self._spec = wanted
        self._attempt()
        self.verify_applied()
        if not self._tasks:
            self._tasks = [asyncio.create_task(self._keep()), asyncio.create_task(self._watch())]

    def verify_applied(self) -> None:
        """Raise ``InvalidInputError`` if the last pass failed."""
        if self._problem:
            raise InvalidInputError("", self._problem)

    def snapshot(self) -> Mapping[str, object]:
        """Return addresses and whether the kernel matches."""
        addresses = [str(item.address) for item in self._spec.addresses]
        return {"addresses": addresses, "is_ok": self._is_ok}

    async def withdraw(self) -> None:
        """Remove every address, rule, route and endpoint that we ever made; give limits and switches back."""
        await self._stop()
        self._spec = UNTOUCHED
        self._reconcile()

    async def close(self) -> None:
        """Stop watching; addresses, rules and endpoints stay."""
        await self._stop()
        self._kernel.close()
        self._mptcp.close()

    async def _stop(self) -> None:
        for task in self._tasks:
            await end_task(task)
        self._tasks = []

    async def _keep(self) -> None:
        watch = KernelWatch()
        with watch.listening():
            while True:
                await watch.wait(RECONCILE_EVERY_S)
                self._attempt()

    def _attempt(self) -> None:
        try:
            require_mptcp()
            with self._repairs.collecting():
                self._reconcile()
        except OSError as error:
            self._is_ok, self._problem = False, error.strerror or str(error)
            logger.warning("could not reconcile addresses and endpoints: %s", error)
        else:
            self._problem = ""

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(SAMPLE_EVERY_S)
            try:
                if time.monotonic() < self._look_until_s:
                    self._mptcp.look_again()
                self._sample(self._mptcp.subflows()[:MAX_SAMPLED])
            except OSError as error:
                logger.warning("could not list subflows: %s", error)

    def _reconcile(self) -> None:
        """Set addresses, then routes and rules, then what Multipath TCP needs. Repeating changes nothing."""
        spec, kernel = self._spec, self._kernel
        number = socket.if_nametoindex(spec.interface) if spec.addresses else 0
        switches_set(self._switches, is_wanted=spec is not UNTOUCHED)
        held = {rule for rule in kernel.rules(SITE_PROTOCOL) if rule.table in HOST_TABLES[1:]}
        wanted = {
            Rule(
                str(ip_network(item.address.ip)),
                HOST_TABLES.start + item.index,
                HOST_RULES.start + item.index,
                SITE_PROTOCOL,
            )
            for item in spec.addresses
        }
        # Rules tell which endpoints are ours: these must go first.
        self._remove_endpoints({rule.source.partition("/")[0] for rule in held | wanted}, number)
        self._set_addresses(number)
        routes = [
            Route(
                EVERYWHERE[item.address.version],
                HOST_TABLES.start + item.index,
                0,
                SITE_PROTOCOL,
                oif=number,
                gateway=str(item.gateway),
            )
            for item in spec.addresses
        ]
        if refused := self._routes.ensure(routes, wanted).refused:
            raise OSError(f"the kernel rejected a route: {min(refused.values())}")
        self._add_endpoints(number)
        self._is_ok = True

    def _set_addresses(self, number: int) -> None:
        """Add missing addresses, and remove those that we set for an earlier spec; those of others stay."""
        wanted = [Address(str(item.address), number, SITE_PROTOCOL) for item in self._spec.addresses]
        gone = sorted(set(self._kernel.addresses(SITE_PROTOCOL)).difference(wanted))
        self._kernel.send_all(
            list(map(netlink.pack_address_delete, gone)), ignore=GONE | {errno.EADDRNOTAVAIL}
        )
        codes = set(self._kernel.send(list(map(netlink.pack_address_add, wanted)))) - EXISTS
        if code := max(codes, default=0):
            raise NetlinkError(code, os.strerror(code))
        record_check("host addresses", wanted, is_intact=not codes)

    def _endpoints(self, number: int) -> set[MptcpEndpoint]:
        return {MptcpEndpoint(str(item.address.ip), number) for item in self._spec.addresses}

    def _remove_endpoints(self, ours: set[str], number: int) -> None:
        """Remove the endpoints of earlier specs, among those whose address is ours."""
        held = self._mptcp.endpoints()
        for endpoint in sorted(held.keys() - self._endpoints(number)):
            if endpoint.address in ours:
                self._mptcp.delete_endpoint(held[endpoint])

    def _add_endpoints(self, number: int) -> None:
        limits = (self._spec.subflow_limit, self._spec.add_addr_accepted)
        has_limits, wanted = self._mptcp.limits() == limits, self._endpoints(number)
        if not has_limits:
            self._mptcp.set_limits(*limits)
        missing = sorted(wanted - self._mptcp.endpoints().keys())
        for endpoint in missing:
            self._mptcp.add_endpoint(endpoint)
            self._look_until_s = time.monotonic() + LOOK_AGAIN_S
        record_check("MPTCP endpoints", (wanted, limits), is_intact=has_limits and not missing)

    def _sample(self, subflows: list[Subflow]) -> None:
        indices = {str(item.address.ip): item.index for item in self._spec.addresses}
        self._context.sample(
            {
                "at_s": [round(time.time(), 3)] * len(subflows),
                "token": [flow.token for flow in subflows],
                "local_address": [flow.local_address for flow in subflows],
                "local_port": [flow.local_port for flow in subflows],
                "remote_address": [flow.remote_address for flow in subflows],
                "remote_port": [flow.remote_port for flow in subflows],
                "index": [indices.get(flow.local_address) for flow in subflows],
                "bytes_acked": [flow.bytes_acked for flow in subflows],
                "rtt_ms": [round(flow.rtt_ms, 3) for flow in subflows],
                "cwnd": [flow.cwnd for flow in subflows],
            }
        )
