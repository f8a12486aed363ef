"""Routes of one switch as OpenFlow 1.3 fast-failover groups, in the words of ``ovs-ofctl``.

A group sends by its first bucket whose port is live, without asking any controller. ARP takes the same ways, so the
members may share one subnet over switches that form circles.
"""

from collections.abc import Mapping
from ipaddress import IPv4Address
from typing import NamedTuple

from apps.cluster.engine.routes.values import FROM_MEMBER, SwitchTable


class OpenFlowFiles(NamedTuple):
    """Texts for ``ovs-ofctl -O OpenFlow13 add-groups SWITCH FILE``, and then ``add-flows SWITCH FILE``."""

    groups: str
    flows: str


def openflow_files(
    table: SwitchTable,
    ports: Mapping[str, int | str],
    attached: Mapping[str, int | str],
    addresses: Mapping[str, str],
) -> OpenFlowFiles:
    """Return groups and flows.

    Args:
        table: of this switch, from ``Routes.tables``.
        ports: link -> OpenFlow port number or quoted name, for all links of the switch.
        attached: member at this switch -> its port, likewise.
        addresses: member -> its IPv4 address, for all members.

    >>> files = openflow_files({"ab": {"m2": ("ac", "ab")}}, {"ab": 1, "ac": 2}, {}, {"m2": "10.9.0.2"})
    >>> print(files.groups)
    group_id=1,type=ff,bucket=watch_port:2,actions=output:2,bucket=watch_port:1,actions=in_port
    <BLANKLINE>
    """
    group_ids: dict[str, int] = {}
    flows = [
        flow
        for member, port in attached.items()
        for flow in _flows(300, "", addresses[member], f"output:{port}")
    ]
    for in_port, routes in table.items():
        for member, out_ports in routes.items():
            # A switch sends a packet back to where it came from only if told so by that name.
            buckets = ",".join(
                f"bucket=watch_port:{ports[port]},actions={'in_port' if port == in_port else f'output:{ports[port]}'}"
                for port in out_ports
            )
            action = f"group:{group_ids.setdefault(buckets, len(group_ids) + 1)}"
            if in_port == FROM_MEMBER:
                flows += _flows(100, "", addresses[member], action)
            else:
                flows += _flows(200, f"in_port={ports[in_port]},", addresses[member], action)
    groups = [f"group_id={number},type=ff,{buckets}" for buckets, number in group_ids.items()]
    return OpenFlowFiles("\n".join([*groups, ""]), "\n".join([*flows, ""]))


def _flows(priority: int, match: str, address: str, action: str) -> list[str]:
    to = IPv4Address(address)
    return [
        f"priority={priority},{match}ip,nw_dst={to},actions={action}",
        f"priority={priority},{match}arp,arp_tpa={to},actions={action}",
    ]
