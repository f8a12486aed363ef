"""The interfaces with which another app or a script gets a chain on demand; see ``interfaces/managed.py``."""

from apps.chains.declarations import CHAIN, DEPLOYMENT_EVENTS
from nfvportal.plugins import PORTAL, Action, EventType, Field, Query

_OWNER = Field("string", "The app or script that manages the chain.", max_length=64)
_STATE = Field("string", "One of deploying, live, failed, removing, undeployed and absent.")
_DEMAND = {
    "chain": CHAIN,
    "functions": Field(
        "object",
        "The NFs, in order.",
        is_list=True,
        max_items=8,
        fields={
            "type": Field("string", "An NF type of the catalogue."),
            "name": Field("string", "Derived from the type if omitted.", is_optional=True),
            "params": Field("object", "Its settings, without secrets.", default={}),
            "is_mptcp_aware": Field("boolean", "By default, if the type inspects streams.", is_optional=True),
        },
    ),
    "match": Field("object", "The traffic from client to server: src, dst, proto and dst_port.", default={}),
    "rate_bps": Field("number", "The rate to reserve CPU for.", minimum=1e3, maximum=4e11),
    "packet_bytes": Field("number", "Mean packet size.", default=724, minimum=64, maximum=9216),
    "skips_site_chain": Field(
        "boolean",
        "Whether the traffic bypasses the site's chain, instead of passing it first.",
        default=False,
    ),
}
_LOCATION = {
    "attachment": Field("string", "Name of the attachment point."),
    "site": Field("string", "Its site."),
    "servers": Field("string", "The servers of the NFs.", is_list=True),
}
_PLACE = {
    **_LOCATION,
    "fits": Field("boolean", "Whether the chain can run there."),
    "resource": Field("string", "The obstacle: cpu, fabric, device or match. Empty if it fits."),
    "reason": Field("string", "Why it does not fit."),
    "latency_p50_ms": Field("number", "Predicted median latency.", is_optional=True),
    "latency_p99_ms": Field("number", "Predicted p99 latency.", is_optional=True),
    "needed_cores": Field("number", "What the NFs need at this rate."),
    "free_cores": Field("number", "What other chains leave, including those that are not live yet."),
    "max_rate_bps": Field("number", "The highest rate that fits, up to the requested one."),
    "warnings": Field("string", "Name the site chains that the traffic would bypass.", is_list=True),
}
_STATUS = {
    "chain": CHAIN,
    "state": _STATE,
    "error": Field("string", "Why the deployment failed."),
    **_LOCATION,
    "fault": Field("string", "Why a deployed chain does not work; empty if it does."),
    "runs_after": Field(
        "string", "The site chains that a managed chain's traffic passes first.", is_list=True
    ),
    "bypasses": Field("string", "The site chains that it bypasses on request.", is_list=True),
    "rate_pps": Field("number", "Measured packets per second.", is_optional=True),
    **{
        f"latency_{name}_ms": Field("number", f"Median of each second's {name} latency.", is_optional=True)
        for name in ("p50", "p95", "p99")
    },
    "loss_ratio": Field("number", "Share of lost packets. Drops by an NF are not loss.", is_optional=True),
    "drop_ratio": Field("number", "Share of the packets that an NF dropped.", is_optional=True),
}

EVENTS = {
    "chains.released": EventType(
        "Managed chain deleted",
        "Chain {chain} was released by {owner} and is deleted.",
        data={"chain": CHAIN, "owner": _OWNER},
        owner=PORTAL,
    )
}
QUERIES = {
    "chains.places": Query(
        "apps.chains.interfaces.managed:places",
        "Places for a chain",
        "Returns the attachment points that see some traffic, and whether a chain fits at each.",
        input={
            **_DEMAND,
            "source_site": Field("string", "Site of the clients."),
            "destination_site": Field("string", "Site of the servers."),
            "reserved_cores": Field(
                "object", "Further cores to count as used, by attachment point.", default={}
            ),
        },
        output={
            "places": Field("object", "Those that fit come first, by latency.", fields=_PLACE, is_list=True),
            "rewrites": Field(
                "string", "Which of src, dst, src_port and dst_port the NFs change.", is_list=True
            ),
        },
    ),
    "chains.status": Query(
        "apps.chains.interfaces.managed:status",
        "Status of many chains",
        "Returns the state of chains with their measured latency and loss.",
        input={
            "chains": Field("string", "Names; all chains if omitted.", is_list=True, is_optional=True),
            "owner": Field("string", "Treat the chains of others as absent.", is_optional=True),
            "window_s": Field("integer", "The period to measure.", default=10, minimum=2, maximum=300),
        },
        output={"chains": Field("object", "One entry per chain.", fields=_STATUS, is_list=True)},
    ),
}
ACTIONS = {
    "chains.ensure": Action(
        "apps.chains.interfaces.managed:ensure",
        "Ensure a managed chain",
        "Creates or changes a chain, reserves its CPU and deploys it. Repeating it only retries a failed deployment.",
        input={
            **_DEMAND,
            "owner": _OWNER,
            "attachment": _LOCATION["attachment"],
            "title": Field("string", "Shown on pages.", default="", max_length=200),
        },
        output={"state": _STATE},
        causes=DEPLOYMENT_EVENTS,
    ),
    "chains.release": Action(
        "apps.chains.interfaces.managed:release",
        "Release a managed chain",
        "Undeploys a chain and deletes it. Nothing happens if the owner has no such chain.",
        input={"chain": CHAIN, "owner": _OWNER},
        output={"state": _STATE},
        causes=(*DEPLOYMENT_EVENTS, *EVENTS),
    ),
}
