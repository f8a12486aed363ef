"""Turns a request into a plan or a rejection. Nothing here writes."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, fields, replace
from math import inf
from typing import Any, Final

from django.utils import timezone

from apps.slices.engine.admission import Demand, Link, Path, Place, Shortage, admit, shortages
from apps.slices.engine.matches import covers, overlap
from apps.slices.formats.request import Json, request_parse, request_warnings
from apps.slices.formats.window import window_of
from apps.slices.models import Slice
from apps.slices.services.network import (
    Leg,
    Network,
    RejectedError,
    chain_demand,
    chain_places,
    legs_of,
    query,
)
from nfvportal.common.checks import object_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.interfaces.contract import NotProvidedError
from nfvportal.portal.inventory.models import Site

# A chain's latency at a lower rate is known only after another query, so a suggestion can take several rounds.
SUGGESTION_ROUNDS: Final = 4


def slice_named(name: object) -> Slice | None:
    """Return the slice of a name that a user gave."""
    return (
        Slice.objects.select_related("source", "destination")
        .filter(name=text_of("name", name, 50, 1))
        .first()
    )


def checked_request(given: Mapping[str, Any], row: Slice | None) -> Json:
    """Return the complete request for a new or changed slice, or raise ``InvalidInputError``."""
    plain = {name: value.name if isinstance(value, Site) else value for name, value in given.items()}
    request = request_parse(plain, row.request if row else {})
    for end in ("source", "destination"):
        if not Site.objects.filter(name=request[end]).exists():
            raise InvalidInputError(end, f"there is no site {request[end]!r}")
    for at, function in enumerate(request["functions"]):
        if without_secrets(function) != function:
            raise InvalidInputError(f"functions[{at}].params", "must not contain secrets")
    return request


def slice_preview(given: object) -> Json:
    """Return the decision on a request without booking anything. An existing name previews a change."""
    values = object_of("", given)
    row = slice_named(values.get("name"))
    request = checked_request(values, row)
    try:
        plan = slice_plan(request, row.plan if row else None)
    except RejectedError as error:
        return {"is_admitted": False, "request": request, "plan": None, "rejection": error.rejection}
    return {"is_admitted": True, "request": request, "plan": plan, "rejection": None}


def slice_plan(request: Json, current: Json | None, avoid: Collection[str] = ()) -> Json:
    """Return a plan that stays as close to the ``current`` one as fits, or raise ``RejectedError``.

    Args:
        avoid: links and attachment points that must not be booked.
    """
    now_s = timezone.now().timestamp()
    if window_of(request["window"]).next_period(now_s) is None:
        raise RejectedError("window", "the window never opens again")
    try:
        return _Admission(request, now_s, avoid).plan(path_names(current))
    except NotProvidedError as error:
        raise RejectedError("app", str(error)) from error


def path_names(plan: Json | None) -> list[str]:
    """Return the booked links and the attachment point of a plan."""
    if plan is None:
        return []
    return [leg["links"][0] for leg in plan["legs"]] + (
        [plan["chain"]["attachment"]] if plan["chain"] else []
    )


class _Admission:
    def __init__(self, request: Json, now_s: float, avoid: Collection[str]) -> None:
        self._request, self._now_s, self._avoid = request, now_s, avoid
        self._demand = Demand(**{field.name: request[field.name] for field in fields(Demand)})
        self._places = self._find_places(self._demand)
        self._network = network = Network(request, now_s)
        self._links = [network.working_links(leg, request["latency_percentile"]) for leg in network.legs]

    def plan(self, current: Collection[str]) -> Json:
        network = self._network
        warnings = [text for leg in network.legs for text in self._check_matches(leg)]
        warnings += request_warnings(self._request)
        path = self._choose(current)
        legs = [self._leg(at, link) for at, link in enumerate(path.links)]
        failures = [failure for at, leg in enumerate(legs) for failure in self._failures(path, at, leg)]
        for link in path.links:
            if link.is_metered:
                warnings.append(f"{link.name} is metered.")
        chain = None
        if place := self._places[path.place]:
            warnings += place["warnings"]
            chain = {
                "chain": chain_demand(self._request)["chain"],
                **{name: place[name] for name in ("attachment", "site", "servers")},
                "latency_ms": round(path.place.latency_ms, 2),
                "cores": place["needed_cores"],
            }
        return {
            "legs": legs,
            "chain": chain,
            "latency_ms": round(path.latency_ms, 2),
            "loss_ratio": path.loss_ratio,
            "survives_link_failure": all(failure["survives"] for failure in failures),
            "failures": failures,
            "warnings": list(dict.fromkeys(warnings)),
        }

    def _choose(self, current: Collection[str]) -> Path:
        legs = [[link for link in links if link.name not in self._avoid] for links in self._links]
        for leg, links in zip(self._network.legs, legs, strict=True):
            pair = leg.pair["pair"]
            if not links:
                raise RejectedError("link", f"{pair} has no available link with a recent measurement")
            if self._network.free_slots[pair] < 1:
                raise RejectedError("reservations", f"{pair} has its maximum number of reservations")
        answer = admit(self._demand, legs, list(self._places), current)
        if isinstance(answer, Path):
            return answer
        changes = self._verified_changes(answer, legs)
        raise RejectedError(
            answer.resource, answer.reason, changes, self._request | changes if changes else None
        )

    def _verified_changes(self, shortage: Shortage, legs: Sequence[Sequence[Link]]) -> Json:
        """Return the changes of a suggestion that has itself passed admission, if there is one."""
        with suppress(RejectedError):
            for _ in range(SUGGESTION_ROUNDS):
                if (nearest := shortage.nearest) is None:
                    break
                answer = admit(nearest, legs, list(self._find_places(nearest)))
                if isinstance(answer, Path):
                    return {
                        name: value for name, value in asdict(nearest).items() if value != self._request[name]
                    }
                shortage = answer
        return {}

    def _find_places(self, demand: Demand) -> dict[Place, Json]:
        request = self._request | asdict(demand)
        if not request["functions"]:
            return {Place(): {}}
        rows = [row for row in chain_places(request, self._now_s) if row["attachment"] not in self._avoid]
        if not rows:
            sites = f"{request['source']} or {request['destination']}"
            raise RejectedError("attachment", f"no available attachment point at {sites} sees this traffic")
        latency = "latency_p50_ms" if request["latency_percentile"] == 50 else "latency_p99_ms"
        places = {
            Place(row["attachment"], row[latency] or 0, row["max_rate_bps"], row["resource"]): row
            for row in rows
            if row["max_rate_bps"]
        }
        if not places:
            raise RejectedError(rows[0]["resource"], rows[0]["reason"].rstrip("."))
        return places

    def _check_matches(self, leg: Leg) -> Iterator[str]:
        """Yield warnings, and reject a request that would leave itself or another slice without traffic."""
        request, own = self._request, leg.matches(self._request)
        for prefix in leg.unknown_prefixes(request, ["branch"]):
            yield f"{prefix} is outside the virtual subnets of {leg.pair['site']}."
        for row in self._network.concurrent:
            theirs = [
                match
                for each in legs_of(row)
                if each["pair"] == leg.pair["pair"]
                for match in each["matches"]
            ]
            if not overlap(own, theirs):
                continue
            advice = "narrow a match, or give the narrower slice the higher priority"
            if row.priority >= request["priority"] and covers(theirs, own):
                raise RejectedError("match", f"slice {row} already takes all of this traffic; {advice}")
            if row.priority <= request["priority"] and covers(own, theirs):
                raise RejectedError("match", f"this slice would take all traffic of slice {row}; {advice}")
            if row.functions and request["functions"]:
                raise RejectedError("match", f"the chain of slice {row} already takes some of this traffic")
            yield f"Some traffic also matches slice {row}; the higher priority takes it."

    def _leg(self, at: int, booked: Link) -> Json:
        leg, rows = self._network.legs[at], self._network.links
        latencies = {link.name: link.latency_ms for link in self._links[at] if link.name not in self._avoid}
        backups = [
            name
            for name, row in rows.items()
            if row["pair"] == leg.pair["pair"] and name != booked.name
            if row["is_encrypted"] or not self._demand.requires_encryption
        ]
        backups.sort(key=lambda name: (rows[name]["is_metered"], latencies.get(name, inf)))
        return {
            "reservation": f"slice:{self._request['name']}:{at + 1}",
            **{name: leg.pair[name] for name in ("pair", "site", "headquarters")},
            "is_upstream": leg.is_upstream,
            "links": [booked.name, *backups],
            "latency_ms": round(booked.latency_ms, 2),
            **{f"{to}_bps": bps for to, bps in zip(leg.directions, self._demand.rates_bps, strict=True)},
            "matches": leg.matches(self._request),
        }

    def _failures(self, path: Path, at: int, leg: Json) -> Iterator[Json]:
        """Yield, for each link of a leg, where the slice runs after it fails, and whether all objectives hold."""
        network, priority = self._network, self._request["priority"]
        arguments = {name: leg[name] for name in ("pair", "links", "up_bps", "down_bps")}
        preview = query("wan.reservation_preview", name=leg["reservation"], priority=priority, **arguments)
        # The WAN previews only what is built. If more is booked, assume that all rivals fail over to the same link.
        rivals = [row for row in network.concurrent if row.priority >= priority]
        held = {} if all(row.is_built for row in rivals) else network.peak(rivals)
        for failure in preview["failures"]:
            failed, survives = failure["failed_link"], False
            link = next((each for each in self._links[at] if each.name == failure["link"]), None)
            if link and not failure["is_degraded"]:
                forward, reverse = (
                    network.links[link.name][f"reservable_{to}_bps"]
                    - held.get((to, link.name), 0)
                    - held.get((to, failed), 0)
                    for to in network.legs[at].directions
                )
                links = (*path.links[:at], replace(link, free_bps=(forward, reverse)), *path.links[at + 1 :])
                survives = not shortages(self._demand, Path(links, path.place))
            degraded = [
                name.split(":")[1] if name.startswith("slice:") else name for name in failure["degraded"]
            ]
            yield {"failed_link": failed, "link": failure["link"], "survives": survives, "degraded": degraded}
