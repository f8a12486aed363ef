"""TABLE: what can be an alarm, how bad it is, and how long it must last."""

from dataclasses import dataclass
from math import inf
from typing import Literal, get_args

SeverityName = Literal["warning", "critical"]
SEVERITIES: tuple[SeverityName, ...] = get_args(SeverityName)


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of cause.

    Args:
        title: what it is, in a few words.
        severity: ``critical``: somebody's traffic suffers now; ``warning``: it will, or safety is lost.
        opens_after_s: how long the cause lasts before it is an alarm.
        closes_after_s: how long it must be over before the alarm closes.
        page: where one sees more; ``{thing}`` is the id in the alarm's key, or a value of its data.
        flaps: so many beginnings within an hour are an alarm however short each was; 0: never.
        felt: what people say of the sites that feel it, after their names; the same for one and for many.
        silence_s: reports that stop for so long end the cause; for causes whose end nobody tells.
    """

    title: str
    severity: SeverityName
    opens_after_s: float
    closes_after_s: float
    page: str
    flaps: int = 5
    silence_s: float = inf
    felt: str = ""


KINDS: dict[str, Kind] = {
    # A busy machine delays packets for seconds, in bursts: only what lasts is worth a person's time.
    "chains.slo_missed": Kind(
        "A chain misses its latency target", "warning", 60, 60, "/chains/{chain}/", flaps=0
    ),
    "chains.undeclared_write": Kind(
        "A network function writes what it does not declare", "warning", 0, 0, "/chains/{chain}/"
    ),
    "chains.function_silent": Kind(
        "A network function answers nothing", "critical", 0, 3, "/chains/{chain}/"
    ),
    "chains.overshadowed": Kind(
        "Another chain takes all packets of a chain", "warning", 5, 0, "/chains/{chain}/", flaps=0
    ),
    # Nobody tells when an attack ends: it is over when it was not seen for some time.
    "mptcp.join_flood": Kind(
        "Too many subflows want to join", "warning", 0, 0, "/mptcp/connections/{connection}/", silence_s=600
    ),
    "mptcp.key_change": Kind(
        "A connection is used with a wrong key",
        "warning",
        0,
        0,
        "/mptcp/connections/{connection}/",
        silence_s=3600,
    ),
    "mptcp.records_lost": Kind("Records of sensors are lost", "warning", 300, 60, "/mptcp/", silence_s=30),
    "cluster.no_leader": Kind(
        "A controller cluster has no leader", "critical", 10, 10, "/cluster/{cluster}/"
    ),
    "cluster.clients_refused": Kind(
        "A controller cluster refuses clients", "warning", 10, 30, "/cluster/{cluster}/"
    ),
    "cluster.silent": Kind(
        "No member of a controller cluster answers", "critical", 30, 10, "/cluster/{cluster}/"
    ),
    "cluster.member_silent": Kind(
        "A member of a controller cluster does not answer", "warning", 30, 30, "/cluster/{cluster}/"
    ),
    # Both come back within a minute as long as both run.
    "inventory.device_twice": Kind(
        "Two machines speak for one device", "warning", 0, 0, "/devices/{device}/", flaps=0, silence_s=300
    ),
    "notices.not_taken": Kind(
        "Alarms do not reach somebody", "warning", 60, 0, "/admin/notices/recipient/{recipient}/change/"
    ),
    "jobs.rows_failed": Kind("Work that repeats fails for some things", "warning", 30, 60, "/jobs/"),
    "wan.site_cut_off": Kind(
        "No link between two sites works", "critical", 3, 30, "/wan/pairs/{pair}/", felt="lost every link"
    ),
    "wan.link_down": Kind(
        "A link is down",
        "warning",
        30,
        60,
        "/wan/pairs/{pair}/",
        felt="lost a link, traffic takes the others",
    ),
    "wan.link_lossy": Kind(
        "A link loses packets",
        "warning",
        60,
        300,
        "/wan/pairs/{pair}/",
        felt="had a link that lost packets, traffic took the others",
    ),
    "wan.failover_off": Kind(
        "Failover is off", "warning", 20, 30, "/wan/pairs/{pair}/", felt="would not survive one more failure"
    ),
    "wan.both_active": Kind("Two gateways claim one site", "critical", 20, 10, "/wan/gateways/{gateway}/"),
    "wan.proxy_off": Kind("The TCP proxy cannot work", "warning", 30, 0, "/wan/pairs/{pair}/"),
    "wan.pair_incomplete": Kind("A site pair cannot be set up", "warning", 30, 0, "/wan/pairs/{pair}/"),
}
