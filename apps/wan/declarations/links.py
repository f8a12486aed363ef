"""The events, queries, actions and automation rule that ``wan`` offers; ``interfaces.py`` implements them."""

from dataclasses import replace
from typing import Final

from nfvportal.plugins import FLOW, PORTAL, Action, EventType, Field, KernelNeed, Owner, Query, UserRole

_LINK: Final = Field("string", "Name of the WAN link.", suggestions="apps.wan.interfaces.links:link_names")
_PAIR: Final = Field("string", "Name of the site pair.", suggestions="apps.wan.interfaces.links:pair_names")
_SITE: Final = Field("string", "Name of the branch site.")
_OPTIONAL_LINK, _OPTIONAL_PAIR, _OPTIONAL_SITE = (
    replace(field, is_optional=True) for field in (_LINK, _PAIR, _SITE)
)
_DIRECTION: Final = Field("string", "rx, tx or both, as seen by the reporting gateway.")
_BY: Final = Field("string", "User, app or automation rule.")
_DRAIN_OUTPUT: Final = {
    "link": _LINK,
    "pair": _PAIR,
    "is_changed": Field("boolean", "False if the link was already in that state."),
}

# The earliest agents serve one site pair and do not name it.
_OWN_LINKS: Final = "apps.wan.shared.portal.ownership:own_links"
_GATEWAY: Final = Owner(
    ["wan.gateway"], {"link": _OWN_LINKS, "pair": "apps.wan.shared.portal.ownership:own_pairs"}
)
GATEWAY_SAMPLES: Final = {
    **_GATEWAY.fields,
    "wan_link": _OWN_LINKS,
    "reservation": "apps.wan.shared.portal.ownership:own_reservations",
}

EVENTS: Final = {
    "wan.link_failed": EventType(
        "Link failed",
        "{link} failed: {device} detected it in {detection_ms} ms and rerouted in {action_ms} ms.",
        severity="alarm",
        timeline="warning",
        data={
            "link": _LINK,
            "pair": _OPTIONAL_PAIR,
            "direction": _DIRECTION,
            "detection_ms": Field("number", "From the last probe received to the decision."),
            "action_ms": Field("number", "From the decision until traffic was rerouted."),
            "flap_count": Field("integer", "Failures of the link in the last 5 minutes, including this one."),
        },
        owner=_GATEWAY,
    ),
    "wan.link_restored": EventType(
        "Link restored",
        "{link} was restored after {down_s} s, reported by {device}.",
        data={"link": _LINK, "pair": _OPTIONAL_PAIR, "down_s": Field("number", "Duration of the failure.")},
        owner=_GATEWAY,
    ),
    "wan.link_drained": EventType(
        "Link drained",
        "{by} drained {link}: {reason}.",
        data={"link": _LINK, "pair": _PAIR, "by": _BY, "reason": Field("string", "Why it was drained.")},
        owner=PORTAL,
    ),
    "wan.link_undrained": EventType(
        "Link returned to service",
        "{by} returned {link} to service.",
        data={"link": _LINK, "pair": _PAIR, "by": _BY},
        owner=PORTAL,
    ),
    "wan.all_silent": EventType(
        "Peer unreachable",
        "{device} receives no probes on any link of {pair}.",
        severity="alarm",
        is_urgent=True,
        data={"pair": _OPTIONAL_PAIR, "direction": _DIRECTION},
        owner=_GATEWAY,
    ),
    "wan.hearing_again": EventType(
        "Peer reachable",
        "{device} receives probes for {pair} again.",
        data={"pair": _OPTIONAL_PAIR},
        owner=_GATEWAY,
    ),
    "wan.peer_forwarding": EventType(
        "Peer still forwarding",
        "{device} receives no probes for {pair}, but its peer replies to pings. The peer's agent may have stopped.",
        data={"pair": _PAIR},
        owner=_GATEWAY,
    ),
    "wan.peer_not_forwarding": EventType(
        "Peer no longer forwarding",
        "The peer of {device} in {pair} no longer replies to pings either.",
        severity="warning",
        data={"pair": _PAIR},
        owner=_GATEWAY,
    ),
    "wan.headquarters_changed": EventType(
        "Headquarters changed",
        "{device} now uses the headquarters of site pair {active}; Internet access is {internet}.",
        severity="warning",
        data={
            "active": Field("string", "The site pair in use; `none` if no headquarters is reachable."),
            "internet": Field("string", "`local fallback`, or `as configured`."),
        },
        owner=Owner(["wan.gateway"]),
    ),
    "wan.ipsec_up": EventType(
        "IPsec tunnel up",
        "The IPsec tunnel of {device} to {subject} at {address} is up.",
        data={"address": Field("string", "The peer's address.")},
        owner=PORTAL,
    ),
    "wan.ipsec_down": EventType(
        "IPsec tunnel down",
        "The IPsec tunnel of {device} to {subject} at {address} is down.",
        data={"address": Field("string", "The peer's address.")},
        owner=PORTAL,
    ),
    "wan.gateway_took_over": EventType(
        "Gateway takeover",
        "{subject} took over from {former}.",
        data={"former": Field("string", "The gateway that was active before.")},
        owner=PORTAL,
    ),
    "wan.state_repaired": EventType(
        "Network state repaired",
        "{device} restored {what}.",
        severity="warning",
        data={
            "what": Field("string", "What was missing or changed in the kernel."),
            "repeated": Field(
                "string", "The part of it that was restored 3 times in 10 minutes; often empty."
            ),
        },
        owner=Owner(["wan.gateway", "wan.host"]),
    ),
    "wan.map_changed": EventType(
        "Subnet map changed",
        "The subnet map of {subject} changed: {reason}.",
        data={
            "mapping": Field("object", "Link of each virtual subnet, by index."),
            "reason": Field("string", "Why the map changed."),
        },
        owner=PORTAL,
    ),
}

_LINK_STATE: Final = {
    "link": _LINK,
    "pair": _PAIR,
    "site": _SITE,
    "state": Field(
        "string",
        "The worse of the two gateways' last reports.",
        choices=["unknown", "up", "pausing", "lossy", "down", "hold_down"],
    ),
    "is_stale": Field(
        "boolean", "Whether the last measurement is older than 150 s. Measurements are then null."
    ),
    "is_drained": Field("boolean", "Whether the link is drained."),
    "is_metered": Field("boolean", "Whether the link has a monthly allowance."),
    "capacity_bps": Field("integer", "Configured bandwidth."),
    "free_rx_bps": Field("number", "Unused bandwidth to the branch; 0 if down or drained.", is_optional=True),
    "free_tx_bps": Field("number", "Unused bandwidth from the branch, likewise.", is_optional=True),
    "rtt_ms": Field("number", "Round-trip time of probes.", is_optional=True),
    "jitter_ms": Field("number", "Jitter of probes.", is_optional=True),
    "loss_ratio": Field("number", "Probe loss, 0 to 1.", is_optional=True),
}
_FLOW_LINK: Final = {
    **FLOW,
    "site": _OPTIONAL_SITE,
    "pair": _OPTIONAL_PAIR,
    "link": _OPTIONAL_LINK,
    "source": Field(
        "string",
        "Whether the branch gateway observed the flow on the link, or the routing allows no other link.",
        choices=["observed", "routing", "unknown"],
    ),
}

QUERIES: Final = {
    "wan.link_state": Query(
        "apps.wan.interfaces.links:link_state",
        "Link state",
        "Returns the state, quality and free bandwidth of the links that match all given filters.",
        input={"link": _OPTIONAL_LINK, "pair": _OPTIONAL_PAIR, "site": _OPTIONAL_SITE},
        output={"links": Field("object", "The matching links.", fields=_LINK_STATE, is_list=True)},
        by_site=True,
    ),
    "wan.flow_links": Query(
        "apps.wan.interfaces.links:flow_links",
        "WAN links of flows",
        "Returns the link by which each flow leaves its branch, or null if that is uncertain.",
        input={
            "flows": Field("object", "Flows, in either direction.", fields=FLOW, is_list=True, max_items=256)
        },
        output={"flows": Field("object", "The flows, in the same order.", fields=_FLOW_LINK, is_list=True)},
        by_site=True,
    ),
}

ACTIONS: Final = {
    "wan.drain_link": Action(
        "apps.wan.interfaces.links:drain_link",
        "Drain a link",
        "Moves all traffic off a link, which remains a last resort. Needs another working link.",
        input={
            "link": _LINK,
            "reason": Field("string", "Shown with the link.", default="Maintenance", max_length=200),
        },
        output=_DRAIN_OUTPUT,
        undo="apps.wan.interfaces.links:drain_undo",
        causes=["wan.link_drained", "wan.link_undrained"],
        by_site=True,
    ),
    "wan.undrain_link": Action(
        "apps.wan.interfaces.links:undrain_link",
        "Return a link to service",
        "Ends the drain of a link.",
        input={"link": _LINK},
        output=_DRAIN_OUTPUT,
        undo="apps.wan.interfaces.links:undrain_undo",
        causes=["wan.link_drained", "wan.link_undrained"],
        by_site=True,
    ),
    "wan.move_class": Action(
        "apps.wan.interfaces.links:move_class",
        "Move a traffic class",
        "Routes a QoS class over one link, by making the site pair's other links last resorts for it.",
        input={
            "traffic_class": Field(
                "string", "An enabled QoS class.", choices=["voice", "interactive", "other", "bulk", "backup"]
            ),
            "link": _LINK,
        },
        output={
            "pair": _PAIR,
            "last_resort_links": Field("string", "The links that the class now avoids.", is_list=True),
        },
        undo="apps.wan.interfaces.links:move_class_undo",
        minimum=UserRole.ADMIN,  # it edits the site pair
    ),
}

RULES: Final = {
    "drain-flapping-link": {
        "description": "Drain a link for 30 minutes when it fails for the third time within 5 minutes.",
        "event": "wan.link_failed",
        # Both gateways report each failure, so counting events would count it twice.
        "conditions": [{"field": "flap_count", "operator": "at_least", "value": 3}],
        "group_by": ["link"],
        "action": "wan.drain_link",
        "arguments": {"link": "{link}", "reason": "Failed {flap_count} times within 5 minutes"},
        "cooldown_s": 300,
        "max_runs_per_hour": 20,
        "undo_after_s": 1800,
    }
}

KERNEL_NEEDS: Final = {
    "wan.gateway": KernelNeed("An SD-WAN gateway", ["nexthops", "packet_sockets"]),
    "wan.host": KernelNeed("An SD-WAN host", ["mptcp"]),
    "wan.tunnels": KernelNeed("An encrypted tunnel", ["wireguard"], "uses wireguard-go, which is slower"),
    "wan.plain_tunnels": KernelNeed("An unencrypted tunnel", ["vxlan"]),
    "wan.internet": KernelNeed("Managed Internet access", ["nat"]),
    "wan.backhaul": KernelNeed("Internet access through the headquarters", ["nat"]),
    "wan.vlans": KernelNeed("A network with a VLAN", ["vlan"]),
    "wan.tcp_proxy": KernelNeed("The TCP proxy", ["mptcp", "tproxy"]),
    "wan.disjoint_paths": KernelNeed("The option “disjoint paths”", ["packet_log"]),
    "wan.qos": KernelNeed("QoS", ["nftables", "htb"]),
    "wan.fair_queues": KernelNeed("QoS", ["fq_codel"], "uses a short FIFO queue for each class"),
    "wan.internet_qos": KernelNeed("QoS for Internet traffic", ["ifb", "ingress_hook", "egress_hook"]),
    "wan.duplication": KernelNeed("Voice duplication", ["duplication"]),
}
