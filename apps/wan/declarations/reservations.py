"""The queries and actions for bandwidth reservations; ``reservation_interfaces.py`` implements them."""

from dataclasses import replace
from functools import partial
from typing import Final

from apps.wan.reservations.engine.grants import MAX_PRIORITY, MAX_QUEUE_MS, MAX_RATE_BPS, MIN_RATE_BPS
from apps.wan.reservations.engine.matches import MAX_MATCHES, PROTOCOLS
from nfvportal.plugins import Action, Field, Query

_optional = partial(Field, is_optional=True)
_rate = partial(Field, "integer", minimum=MIN_RATE_BPS, maximum=MAX_RATE_BPS)
_objects = partial(Field, "object", is_list=True)
_names = partial(Field, "string", is_list=True)

_NAME: Final = Field("string", "Name of the reservation.", max_length=100)
_PAIR: Final = Field("string", "Name of the site pair.", suggestions="apps.wan.interfaces.links:pair_names")
_REVISION: Final = Field("integer", "Grows with each change.")
_IN_USE: Final = _optional("string", "The link in use; null if none works.")
_CHANGED: Final = {"name": _NAME, "is_changed": Field("boolean", "False if it was already in that state.")}
_SITES: Final = {
    "pair": _PAIR,
    "site": Field("string", "Name of the branch site."),
    "headquarters": Field("string", "Name of the headquarters site."),
}
_MATCH: Final = {
    "protocol": _optional("string", "Without it, ports match TCP and UDP.", choices=PROTOCOLS),
    "branch_prefix": _optional("string", "Addresses at the branch."),
    "remote_prefix": _optional("string", "Addresses at or beyond the headquarters."),
    "branch_ports": _optional("string", "Ports at the branch, like 443,5000-5010."),
    "remote_ports": _optional("string", "Ports at the other end."),
    "dscp": _optional("integer", "DSCP value.", minimum=0, maximum=63),
}
_DEMAND: Final = {
    "name": _NAME,
    "pair": _PAIR,
    "links": _names("Allowed links in order of preference. Bandwidth is booked on the first.", max_items=32),
    "up_bps": _rate("Guaranteed rate from the branch."),
    "down_bps": _rate("Guaranteed rate to the branch."),
    "priority": Field(
        "integer", "Lower numbers degrade first.", default=100, minimum=0, maximum=MAX_PRIORITY
    ),
}
_SETTINGS: Final = {
    **_DEMAND,
    "matches": _objects("A packet must meet all fields of one match.", fields=_MATCH, max_items=MAX_MATCHES),
    "max_up_bps": _rate("Maximum rate from the branch.", is_optional=True),
    "max_down_bps": _rate("Maximum rate to the branch.", is_optional=True),
    "requires_encryption": Field("boolean", "Whether only WireGuard links are allowed.", default=False),
    "queue_ms": Field(
        "number", "Queue length at the granted rate.", default=20, minimum=1, maximum=MAX_QUEUE_MS
    ),
    "owner_url": Field("string", "Path of the portal page that manages it.", default="", max_length=200),
}
_LINK_CAPACITY: Final = {
    "link": Field("string", "Name of the WAN link."),
    **_SITES,
    "state": Field("string", "As in wan.link_state."),
    "is_usable": Field("boolean", "Whether it works and is not drained."),
    "is_drained": Field("boolean", "Whether it is drained."),
    "is_metered": Field("boolean", "Whether it has a monthly allowance."),
    "is_encrypted": Field("boolean", "Whether it is a WireGuard tunnel."),
    "has_breakout": Field("boolean", "Whether local break-out uses the line too; it yields to reservations."),
    **{
        f"{kind}_{direction}_bps": Field("integer", f"{label} bandwidth {preposition} the branch.")
        for kind, label in (
            ("capacity", "Configured"),
            ("reservable", "Reservable"),
            ("reserved", "Booked"),
            ("free", "Still reservable"),
        )
        for direction, preposition in (("up", "from"), ("down", "to"))
    },
    "rtt_ms": _optional(
        "number", "Lowest round-trip time of the last minute; null after 150 s without a measurement."
    ),
    "jitter_ms": _optional("number", "Median jitter, likewise."),
    "loss_ratio": _optional("number", "Mean loss outside outages, likewise."),
}
_PAIR_CAPACITY: Final = {
    **_SITES,
    "gateway": Field("string", "The branch gateway."),
    "headquarters_gateway": Field("string", "The headquarters gateway."),
    "branch_prefixes": _names("The virtual subnets."),
    "remote_prefixes": _names("The configured prefixes behind the headquarters."),
    "connects_branches": Field("boolean", "Whether the headquarters gateway routes between its branches."),
    "free_count": Field("integer", "How many more reservations it can have."),
}
_FAILURE: Final = {
    "failed_link": Field("string", "The link that fails."),
    "link": _IN_USE,
    "is_degraded": Field("boolean", "Whether it would get less than its guarantee."),
    "degraded": _names("Other reservations that would."),
}
_DIRECTION: Final = {
    "link": _IN_USE,
    "granted_bps": _optional("integer", "The part of the guarantee that the gateway provides."),
    "rate_bps": _optional("integer", "Sent in the last 2 s, without tunnel headers."),
    "dropped_count": _optional("integer", "Packets that its queue dropped in that time."),
    "total_bytes": Field("integer", "Sent since its creation."),
    "total_dropped_count": Field("integer", "Dropped since its creation."),
}
_PROBES: Final = {
    "probe_count": Field("integer", "Probes answered or lost."),
    "lost_count": Field("integer", "Probes without a reply after 2 s."),
    "histogram": _objects(
        "Round-trip times in buckets 5 % apart, ascending; empty ones are omitted.",
        fields={
            "le_ms": Field("number", "Upper bound."),
            "count": Field("integer", "Probes in this bucket only."),
        },
    ),
}
_RECENT: Final = {
    **_PROBES,
    "loss_ratio": _optional("number", "Round-trip loss, 0 to 1."),
    "rtt_p50_ms": _optional("number", "Median round-trip time."),
    "rtt_p99_ms": _optional("number", "Its 99th percentile."),
}
_RESERVATION: Final = {
    **_SETTINGS,
    **_SITES,
    "revision": _REVISION,
    "status": Field(
        "string",
        "Applied once both gateways have confirmed this revision.",
        choices=["pending", "applied", "failed", "removing"],
    ),
    "problem": Field("string", "Why it is not applied."),
    "created_at_s": Field("number", "Time of its creation."),
    "measured_at_s": _optional("number", "Time of the branch gateway's last report."),
    "is_stale": Field(
        "boolean", "Whether a gateway has not reported for 15 s. Its current values are then null."
    ),
    "is_degraded": Field("boolean", "Whether it is granted less than its guarantee."),
    "link": _IN_USE,
    "up": Field("object", "From the branch.", fields=_DIRECTION),
    "down": Field("object", "To the branch.", fields=_DIRECTION),
    "recent": Field("object", "Probes of the last 10 s.", fields=_RECENT),
    "total": Field("object", "Probes since its creation.", fields=_PROBES),
}

RESERVATION_QUERIES: Final = {
    "wan.link_capacity": Query(
        "apps.wan.interfaces.reservations:link_capacity",
        "Reservable bandwidth",
        "Returns what can be reserved on each link, and the link's measured quality.",
        input={
            "sites": _names("Only these branch sites.", is_optional=True),
            "without": _names("Reservations whose bandwidth counts as free.", is_optional=True),
        },
        output={
            "links": _objects("The links.", fields=_LINK_CAPACITY),
            "pairs": _objects("Their site pairs.", fields=_PAIR_CAPACITY),
        },
        by_site=True,
    ),
    "wan.reservation_preview": Query(
        "apps.wan.interfaces.reservations:preview",
        "Reservation under link failures",
        "Returns what the gateways would grant a new or changed reservation if one more link failed.",
        input=_DEMAND,
        output={
            "survives_link_failure": Field("boolean", "Whether it keeps its guarantee in every case."),
            "failures": _objects("One case per link of the pair.", fields=_FAILURE),
        },
        by_site=True,
    ),
    "wan.reservations": Query(
        "apps.wan.interfaces.reservations:reservations",
        "Bandwidth reservations",
        "Returns status and measurements. A released reservation is listed until both gateways have removed it.",
        input={
            "names": _names("Only these reservations.", is_optional=True),
            "pair": replace(_PAIR, is_optional=True),
        },
        output={"reservations": _objects("The matching reservations.", fields=_RESERVATION)},
        by_site=True,
    ),
}

RESERVATION_ACTIONS: Final = {
    "wan.reserve": Action(
        "apps.wan.interfaces.reservations:reserve",
        "Reserve bandwidth",
        "Creates or changes the reservation of this name, if its first link has enough free bandwidth.",
        input=_SETTINGS,
        output={**_CHANGED, "revision": _REVISION},
        undo="apps.wan.interfaces.reservations:restore",
    ),
    "wan.release": Action(
        "apps.wan.interfaces.reservations:release",
        "Release bandwidth",
        "Removes the reservation of this name, if it exists. Its traffic becomes best effort.",
        input={"name": _NAME},
        output=_CHANGED,
        undo="apps.wan.interfaces.reservations:restore",
    ),
}
