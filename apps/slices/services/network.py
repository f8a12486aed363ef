"""What the network offers to one request: read from the other apps' queries and the other slices' bookings."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any, Final

from django.db.models import Q

from apps.slices.engine.admission import Link, link_latency_ms
from apps.slices.engine.windows import Window, peak_loads
from apps.slices.formats.request import PREFIXES, Json, single_matches
from apps.slices.formats.window import window_of
from apps.slices.models import Slice
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import Caller, NotProvidedError, StateConflictError
from nfvportal.portal.interfaces.services import query_run

CALLER: Final = Caller.system("slices")
# ("up" or "down", link), ("slots", site pair) or ("slice", name)
Resource = tuple[str, str]


class RejectedError(StateConflictError):
    """A request does not fit. ``changes`` make it fit, and ``nearest`` is the request with them."""

    def __init__(
        self, resource: str, reason: str, changes: Json | None = None, nearest: Json | None = None
    ) -> None:
        advice = ", ".join(f"{name} = {str(value).lower()}" for name, value in (changes or {}).items())
        super().__init__(f"{resource}: {reason}" + (f". It fits with {advice}" if advice else ""))
        self.rejection: Json = {
            "resource": resource,
            "reason": reason,
            "changes": changes or {},
            "nearest": nearest,
        }


@dataclass(frozen=True, slots=True)
class Leg:
    """The part of a slice on one site pair. ``is_upstream``: the pair's branch is the slice's source."""

    pair: Json
    is_upstream: bool

    @property
    def directions(self) -> tuple[str, str]:
        """The WAN's names for the direction to the destination, and back."""
        return ("up", "down") if self.is_upstream else ("down", "up")

    def matches(self, request: Json) -> list[Json]:
        """Return the request's matches as the WAN names them."""
        source, destination = ("branch", "remote") if self.is_upstream else ("remote", "branch")
        return [
            {
                name.replace("source", source).replace("destination", destination): each
                for name, each in match.items()
            }
            for match in single_matches(request)
        ]

    def unknown_prefixes(self, request: Json, ends: Sequence[str] = ("branch", "remote")) -> list[str]:
        """Return the matched prefixes that lie outside the pair's configured networks."""
        return [
            prefix
            for match in self.matches(request)
            for end in ends
            if (prefix := match.get(f"{end}_prefix"))
            and not any(
                ip_network(prefix).overlaps(ip_network(each)) for each in self.pair[f"{end}_prefixes"]
            )
        ]


class Network:
    """The route of a request, and what is free on it during the request's window.

    Raises:
        RejectedError: no route exists.
    """

    def __init__(self, request: Json, now_s: float) -> None:
        self.window, self._now_s = window_of(request["window"]), now_s
        found = query("wan.link_capacity", sites=[request["source"], request["destination"]])
        self.legs = _route(request, found["pairs"])
        branches = [leg.pair["site"] for leg in self.legs]
        rows = list(
            Slice.objects.exclude(plan=None).filter(
                Q(source__name__in=branches) | Q(destination__name__in=branches)
            )
        )
        # Slices count by their windows. Any other reservation counts at all times, as does one on a renamed link.
        names = {link["link"] for link in found["links"]}
        if counted := [
            leg["reservation"]
            for row in rows
            for leg in legs_of(row)
            if leg["links"][0] in names or row.name == request["name"]
        ]:
            found = query("wan.link_capacity", sites=branches, without=counted)
        self.links = {link["link"]: link for link in found["links"]}
        self._booked = self.peak([row for row in rows if row.name != request["name"]])
        self._displaced = self._displaced_loads(request)
        self.concurrent = [row for row in rows if ("slice", row.name) in self._booked]
        self.free_slots = {
            pair["pair"]: pair["free_count"] - self._booked.get(("slots", pair["pair"]), 0)
            for pair in found["pairs"]
        }

    def _displaced_loads(self, request: Json) -> Counter[Resource]:
        """Return what has failed over to each link and would be served before a request that starts now."""
        loads: Counter[Resource] = Counter()
        period = self.window.next_period(self._now_s)
        if period is None or period[0] > self._now_s:
            return loads
        for pair in {link["pair"] for link in self.links.values() if not link["is_usable"]}:
            for row in query("wan.reservations", pair=pair)["reservations"]:
                if row["priority"] > request["priority"] and not row["name"].startswith(
                    f"slice:{request['name']}:"
                ):
                    for to in ("up", "down"):
                        if row[to]["link"] not in (None, *row["links"][:1]):
                            loads[to, row[to]["link"]] += row[to]["granted_bps"]
        return loads

    def peak(self, rows: Sequence[Slice]) -> dict[Resource, float]:
        """Return the most that some slices hold at once during the window."""
        return peak_loads(self.window, [load for row in rows for load in _loads(row)], self._now_s)

    def working_links(self, leg: Leg, percentile: int) -> list[Link]:
        """Return the links of a leg that are in service and measured."""
        links = []
        for name, row in self.links.items():
            if row["pair"] == leg.pair["pair"] and row["is_usable"] and row["rtt_ms"] is not None:
                forward, reverse = (
                    max(
                        0, row[f"free_{to}_bps"] - self._booked.get((to, name), 0) - self._displaced[to, name]
                    )
                    for to in leg.directions
                )
                capacities = row["capacity_up_bps"], row["capacity_down_bps"]
                latency_ms = link_latency_ms(row["rtt_ms"], row["jitter_ms"] or 0, capacities, percentile)
                loss_ratio = row["loss_ratio"] or 0
                links.append(
                    Link(
                        name,
                        (forward, reverse),
                        latency_ms,
                        loss_ratio,
                        row["is_encrypted"],
                        row["is_metered"],
                    )
                )
        return links


def query(name: str, /, **arguments: Any) -> Json:
    """Run a query of another app."""
    return query_run(name, arguments, CALLER)


def legs_of(row: Slice) -> list[Json]:
    """Return the legs of a slice's plan, if it has one."""
    return list(row.plan["legs"]) if row.plan else []


def chain_demand(request: Json) -> Json:
    """Return the input that ``chains.places`` and ``chains.ensure`` share."""
    match = request["matches"][0]
    names = {"source_prefix": "src", "destination_prefix": "dst", "protocol": "proto"}
    ports = {"dst_port": match["destination_ports"].split(",")} if "destination_ports" in match else {}
    return {
        "chain": _chain_name(request["name"]),
        "functions": request["functions"],
        "match": {new: match[old] for old, new in names.items() if old in match} | ports,
        "rate_bps": request["max_bps"] or request["guaranteed_bps"],
        "packet_bytes": request["packet_bytes"],
        "skips_site_chain": request["skips_site_chain"],
    }


def chain_statuses(rows: Iterable[Slice]) -> dict[str, Json]:
    """Return the entry of ``chains.status`` by slice, for built slices with functions; none if that app is disabled."""
    names = {_chain_name(row.name): row.name for row in rows if row.functions and row.is_built}
    try:
        found = query("chains.status", chains=list(names), window_s=2)["chains"] if names else []
    except NotProvidedError:
        return {}
    return {names[each["chain"]]: each for each in found}


def _chain_name(slice_name: str) -> str:
    return f"slice-{slice_name}"


def chain_places(request: Json, now_s: float) -> list[Json]:
    """Return the rows of ``chains.places``, allowing for the CPU of chains that are booked but not running."""
    sites, loads = [request["source"], request["destination"]], []
    rows = Slice.objects.filter(Q(plan__chain__site__in=sites) | Q(previous__plan__chain__site__in=sites))
    for row in rows.exclude(name=request["name"]):
        running = row.plan["chain"] if row.plan and row.is_built else None
        for window, plan in _versions(row):
            if chain := plan["chain"]:
                counted = running["cores"] if running and running["attachment"] == chain["attachment"] else 0
                if chain["cores"] > counted:
                    loads.append((window, {chain["attachment"]: chain["cores"] - counted}))
    found = query(
        "chains.places",
        **chain_demand(request),
        source_site=request["source"],
        destination_site=request["destination"],
        reserved_cores=peak_loads(window_of(request["window"]), loads, now_s),
    )
    reason = "Functions that rewrite addresses or ports need an attachment point at the destination."
    return [
        place | {"resource": "match", "reason": reason, "max_rate_bps": 0}
        if found["rewrites"] and place["site"] == request["source"]
        else place
        for place in found["places"]
    ]


def _route(request: Json, pairs: Sequence[Json]) -> list[Leg]:
    source, destination = request["source"], request["destination"]
    legs = [Leg(pair, pair["site"] == source) for pair in pairs]
    if direct := [
        leg for leg in legs if {leg.pair["site"], leg.pair["headquarters"]} == {source, destination}
    ]:
        return [min(direct, key=lambda leg: len(leg.unknown_prefixes(request)))]
    hubs = {
        leg.pair["headquarters_gateway"]: leg
        for leg in legs
        if leg.is_upstream and leg.pair["connects_branches"]
    }
    for leg in legs:
        if not leg.is_upstream and (first := hubs.get(leg.pair["headquarters_gateway"])):
            if not all(name in match for match in request["matches"] for name in PREFIXES):
                raise InvalidInputError(
                    "matches", "need source_prefix and destination_prefix between two branches"
                )
            return [first, leg]
    reason = f"{source} and {destination} share neither a site pair nor a headquarters gateway that connects branches"
    raise RejectedError("route", reason)


def _versions(row: Slice) -> Iterator[tuple[Window, Json]]:
    if row.plan:
        yield window_of(row.window), row.plan
    if row.previous:
        yield window_of(row.previous["request"]["window"]), row.previous["plan"]


def _loads(row: Slice) -> list[tuple[Window, Counter[Resource]]]:
    """During a change, a slice holds the larger of its old and new needs."""
    loads: dict[Window, Counter[Resource]] = {}
    for window, plan in _versions(row):
        held = loads.setdefault(window, Counter({("slice", row.name): 1}))
        for leg in plan["legs"]:
            link = leg["links"][0]
            held |= Counter(
                {("up", link): leg["up_bps"], ("down", link): leg["down_bps"], ("slots", leg["pair"]): 1}
            )
    return list(loads.items())
