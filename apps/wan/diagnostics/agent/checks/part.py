"""Runs a gateway's troubleshooting checks, in worker threads and outside the gateway's lock.

Checks that send no packets run periodically, and their failures are reported as ``health``. All checks run once for
each entry of the spec's ``diagnoses``; the results are reported for as long as the entry stays in the spec.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from functools import cache
from typing import Any

from apps.wan.diagnostics.agent.checks import firewall_checks
from apps.wan.diagnostics.agent.checks.firewall_checks import (
    check_conntrack,
    check_forwarding,
    check_input,
    check_proxy,
    check_translation,
    traffic_of,
)
from apps.wan.diagnostics.agent.checks.host_checks import check_dns, check_ping, check_resolver
from apps.wan.diagnostics.agent.checks.lan_checks import check_lan
from apps.wan.diagnostics.agent.checks.link_checks import (
    ObservedLink,
    check_addresses,
    check_endpoint_name,
    check_mtu,
    check_nat,
    check_tunnel,
    check_uplink,
)
from apps.wan.diagnostics.engine.diagnosis import MAX_RESULTS, Result
from apps.wan.diagnostics.engine.firewall import Table
from apps.wan.formats.gateway_spec import SITE, CheckRequest
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.pairs.engine.pair_verdict import RECEIVING
from apps.wan.shared.agent.part import GatewayState, Part
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.datapath.linux.nft_state import generation
from nfvportal.datapath.linux.uplinks import INTERNET

logger = logging.getLogger(__name__)
WATCH_EVERY_S = 10.0
NO_DNS = Result("dns", "skipped", "The lab has no name server.")


class DiagnosticsPart(Part):
    """The checks of one gateway."""

    name = "diagnoses"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._requests: Mapping[int, CheckRequest] = {}
        self._results: Mapping[int, list[dict[str, Any]]] = {}
        self._findings: list[dict[str, Any]] | None = None
        self._watcher: asyncio.Task[None] | None = None
        self._runner: asyncio.Task[None] | None = None
        self._nft: tuple[int, list[Table]] = (-1, [])
        self._lan: tuple[object, list[Result]] = (None, [])
        self._forwarding: tuple[object, list[Result]] = (None, [])

    async def reconcile(self) -> None:
        """Start watching, and run the new entries of the spec's ``diagnoses``."""
        self._watcher = self._watcher or asyncio.create_task(self._watch(), name="wan-health")
        self._requests = {each.id: each for each in self.state.settings.diagnoses}
        self._results = {key: results for key, results in self._results.items() if key in self._requests}
        if self._runner is None or self._runner.done():
            self._runner = asyncio.create_task(self._run(), name="wan-diagnoses")

    def report(self) -> dict[str, object]:
        """Return this part of the gateway's state. ``findings`` is ``None`` before the first check."""
        finished = [{"id": key, "results": results} for key, results in self._results.items()]
        return {"health": {"findings": self._findings}, "diagnoses": finished}

    async def close(self) -> None:
        """Stop checking."""
        await end_task(self._watcher)
        await end_task(self._runner)
        self._watcher = self._runner = None

    withdraw = close

    async def _watch(self) -> None:
        while True:
            await asyncio.sleep(WATCH_EVERY_S)
            pairs = [item.spec for item in self.state.due.values() if item.spec]
            try:
                findings = await asyncio.to_thread(_merged, self._failures(pairs))
            except Exception:
                logger.exception("the health checks failed")
                continue
            if findings != self._findings:
                self._findings = findings
                self.state.report_soon()

    async def _run(self) -> None:
        while pending := self._requests.keys() - self._results.keys():
            key = min(pending)
            request = self._requests[key]
            asked = self.state.due.get(request.pair)
            if request.pair == SITE:
                results = await asyncio.to_thread(self._check_own_site, request)
            elif asked is None or asked.spec is None:
                reason = (asked.problem or asked.error) if asked else "it is the standby"
                message = f"This gateway does not serve the site pair: {reason}."
                results = [Result("tunnel", "failed", message, "Correct that, and run the checks again.")]
            else:
                state = self.state.pair_states().get(request.pair, {})
                results = await asyncio.to_thread(self._check_all, asked.spec, state, request)
            self._results = {**self._results, key: _merged(results)}
            self.state.report_soon()

    def _tables(self) -> list[Table]:
        """Return the firewalls of other software. nft runs only after a change of the ruleset."""
        if (current := generation()) != self._nft[0]:
            self._nft = current, firewall_checks.nft_tables()
        return [*self._nft[1], *firewall_checks.legacy_tables()]

    def _readable_tables(self) -> list[Table]:
        try:
            return self._tables()
        except (OSError, ValueError) as error:
            logger.debug("cannot read the firewall: %s", error)  # the firewall check of a run reports it
            return self._nft[1]

    def _failures(self, pairs: Collection[PairSpec]) -> Iterator[Result]:
        """Yield firewall faults, address overlaps, and the local cause for each link that does not work."""
        tables = self._readable_tables()
        traffic = list(traffic_of(pairs)) if tables else []
        proxied = [each for each in traffic if each.is_proxied and self.state.is_proxying]
        if self._forwarding[0] != (tables, traffic, proxied):
            results = (result for each in traffic for result in check_forwarding(tables, each))
            found = [each for each in results if each.status == "failed"]
            found += (result for each in proxied for result in check_proxy(tables, each))
            self._forwarding = (tables, traffic, proxied), found
        yield from self._forwarding[1]
        yield from check_conntrack()
        yield from self._check_site()
        yield from (result for pair in pairs for result in check_addresses(pair, self.state.uplinks))
        facts, uplink_of = {each.link: each for each in self.state.tunnels}, cache(check_uplink)
        for pair in pairs:
            for link in pair.links:
                if (state := self.state.link_states.get(link.name, "unknown")) not in RECEIVING:
                    seen = ObservedLink(pair, link, state, facts.get(link.name))
                    name, target, router = seen.path
                    # Once per interface at a headquarters: a route lookup for each of its peers is quadratic.
                    uplink = uplink_of(name, target if pair.side == "a" else "", router)
                    causes = [uplink] if uplink.status == "failed" else _obstacles(seen, tables)
                    causes += check_endpoint_name(seen, self.state.unresolved_names())
                    yield from (replace(each, links=(link.name,)) for each in causes)

    def _check_site(self) -> Iterator[Result]:
        yield from (result for results in self.state.findings.values() for result in results)
        given = self._readable_tables(), self.state.settings, tuple(self.state.uplinks.networks)
        if self._lan[0] != given:
            self._lan = given, list(check_lan(*given))
        yield from self._lan[1]

    def _check_all(self, pair: PairSpec, state: Mapping[str, Any], request: CheckRequest) -> list[Result]:
        facts = {each.link: each for each in self.state.tunnels}
        states = {each["name"]: each for each in state.get("links", ())}
        cut_off = sorted(self.state.down_providers())
        # Generators: each runs when a worker reads it.
        checks = [
            ("dns", iter([NO_DNS]) if request.is_lab else check_dns(pair, request.lan_prefixes, cut_off)),
            ("dns", iter(()) if request.is_lab else check_resolver(self.state.settings.lan)),
            ("ping", check_ping(pair, request.host, request.lan_prefixes)),
            ("firewall", self._check_firewall(pair)),
            ("lan", self._check_site()),
            ("conntrack", check_conntrack()),
            ("address", check_addresses(pair, self.state.uplinks)),
        ]
        for link in pair.links:
            row = states.get(link.name, {})
            seen = ObservedLink(
                pair, link, row.get("state", "unknown"), facts.get(link.name), row.get("mtu_bytes")
            )
            checks.append(
                ("tunnel", self._check_link(seen, (request.outside or {}).get(link.name, ""), cut_off))
            )
        return _in_parallel(checks)

    def _check_own_site(self, request: CheckRequest) -> list[Result]:
        """Run the checks of a gateway that is no branch."""
        cut_off = sorted(self.state.down_providers())
        return _in_parallel(
            [
                *(("uplink", self._check_uplink(each, cut_off)) for each in self.state.own_uplinks),
                ("dns", check_dns(None, (), cut_off)),
                ("dns", check_resolver(self.state.settings.lan)),
                ("ping", check_ping(None, request.host, ())),
                ("lan", self._check_site()),
                ("conntrack", check_conntrack()),
            ]
        )

    def _check_uplink(self, uplink: UplinkSpec, cut_off: Collection[str]) -> Iterator[Result]:
        result = check_uplink(uplink.name, INTERNET[4], uplink.router, pings_router=uplink.name in cut_off)
        yield _cut_off(uplink.name) if uplink.name in cut_off and result.status != "failed" else result
        if mtu_bytes := self.state.provider_mtus().get(uplink.name):
            yield Result("mtu", "ok", f"The path MTU through {uplink.name} is {mtu_bytes} bytes.")

    def _check_link(self, seen: ObservedLink, outside: str, cut_off: Collection[str]) -> Iterator[Result]:
        results = [check_uplink(*seen.path, pings_router=not seen.is_working)]
        if seen.is_working or results[0].status != "failed":
            obstacles = [] if seen.is_working else _obstacles(seen, self._readable_tables())
            results += [*check_nat(seen, outside), *(obstacles or check_tunnel(seen)), *check_mtu(seen)]
        else:
            results.append(Result("tunnel", "skipped", "NAT, tunnel and MTU checks need a working uplink."))
        if mtu_bytes := self.state.provider_mtus().get(seen.link.uplink):
            message = f"The path MTU to the Internet is {mtu_bytes} bytes. Break-out is limited to that."
            results.append(Result("mtu", "ok", message))
        if seen.path[0] in cut_off and results[0].status != "failed":
            results[0] = _cut_off(seen.path[0])
        results += check_endpoint_name(seen, self.state.unresolved_names())
        yield from (replace(each, links=(seen.link.name,)) for each in results)

    def _check_firewall(self, pair: PairSpec) -> Iterator[Result]:
        tables, traffic = self._tables(), list(traffic_of([pair]))
        yield from (result for each in traffic for result in check_translation(tables, each))
        for each in traffic:
            yield from check_proxy(tables, each) if each.is_proxied and self.state.is_proxying else ()
        results = [result for each in traffic for result in check_forwarding(tables, each)]
        yield from results or [Result("firewall", "ok", "No forward chain drops the site's traffic.")]


def _cut_off(uplink: str) -> Result:
    fix = "Check the modem, the provider, and the health check targets on the WAN tab."
    return Result("uplink", "failed", f"{uplink} is up, but its provider does not reach the Internet.", fix)


def _in_parallel(checks: Sequence[tuple[str, Iterable[Result]]]) -> list[Result]:
    with ThreadPoolExecutor(len(checks)) as pool:
        return [result for results in pool.map(lambda each: _completed(*each), checks) for result in results]


def _obstacles(seen: ObservedLink, tables: Sequence[Table]) -> list[Result]:
    """Return what on this gateway prevents a link from working, apart from its uplink."""
    if seen.facts and seen.facts.problem:
        message = f"The tunnel cannot be set up: {seen.facts.problem.rstrip('.')}."
        return [Result("tunnel", "failed", message, "The gateway retries automatically once that is fixed.")]
    return list(check_input(tables, seen.pair, seen.link))


def _completed(check: str, results: Iterable[Result]) -> list[Result]:
    """Run a check. Its error must not cost the results of the others."""
    try:
        return list(results)
    except Exception as error:
        logger.exception("the %s check failed", check)
        return [Result(check, "warning", f"The check could not run: {error}"[:500], "See the agent's log.")]


def _merged(results: Iterable[Result]) -> list[dict[str, Any]]:
    """Return results as plain data; those that differ only in their links become one."""
    links: dict[Result, set[str]] = defaultdict(set)
    for result in results:
        links[replace(result, links=())].update(result.links)
    return [{**asdict(result), "links": sorted(names)} for result, names in links.items()][:MAX_RESULTS]
