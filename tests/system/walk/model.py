"""What the manual says of each flow. It imports nothing from the product.

Sources: ``docs/wan/{lan,rules,addresses,ipv6,internet,routing,remote-access,ipsec}.md``
and ``docs/chains/{attachment,concepts}.md``.
"""

import itertools
from typing import NamedTuple

from tests.system.walk.state import (
    BACKUP_ADDRESS,
    EXCEPTING,
    FOR_B,
    FOR_HOST,
    FOR_NETWORK,
    HOSTS,
    HQ_LINES,
    HTTP,
    LAB_HOST,
    LAPTOP,
    LATER,
    NOW,
    PEER,
    PEER_NAME,
    PEOPLE,
    SITES,
    SSH,
    TCP,
    TRANSLATED,
    UDP,
    WEB,
    WEB_6,
    address,
    exit_line,
    forward_port,
    is_delegated,
    is_managed,
    laptop_endpoint,
    network,
    outside_addresses,
    public,
    uplink_ends,
    working,
)


class Flow(NamedTuple):
    client: str
    source: str
    destination: str
    protocol: str
    port: int = 0
    kind: str = (
        ""  # blocked: asks for a blocked URL. steady: always from the same port. dns, blocked dns: queries.
    )

    def __str__(self):
        return f"{self.client}>{self.destination} {self.protocol}:{self.port} {self.kind}".strip()


class Outcome(NamedTuple):
    server: str | None  # who answers; None: nobody; "?": the manual does not say
    seen_as: tuple = ()  # the client's possible addresses there; empty: any
    gateways: tuple = ()  # whom to ask for an explanation


def is_from_headquarters(outcome):
    return not set(outcome.seen_as).isdisjoint(HQ_LINES.values())


class Model:
    """An end of a flow is a host's name, "web", "gateway", or "net" for a provider's router."""

    def __init__(self, state):
        self.state = state

    def outcomes(self):
        state, found = self.state, {}
        services = [
            ("tcp", HTTP),
            ("tcp", TCP),
            ("udp", UDP),
            ("icmp", 0),
            ("udp", UDP, "steady"),
            ("tcp", HTTP, "blocked"),
        ]
        for client, server, version in itertools.product(HOSTS, [*HOSTS, "web"], (4, 6)):
            ends = address(state, client, version), address(state, server, version)
            if (
                client != server
                and all(ends)
                and (server != "web" or client[:2] != "hq" or is_managed(state, "hq"))
            ):
                own = services if version == 4 else services[1:4:2] if server == "web" else services[1:4]
                if version == 4 and client[2] == "a" and client[:2] != server[:2]:
                    own = [*own, ("tcp", TRANSLATED)]
                for service in own:
                    flow = Flow(client, *ends, *service)
                    found[flow] = self.to_internet(flow) if server == "web" else self.to_host(flow, server)
        for client in (each for each in HOSTS if network(state, each)):
            if network(state, client)["ipv6"] == "global":
                found[Flow("web", WEB_6, address(state, client, 6), "tcp", TCP)] = Outcome(None)
            if is_delegated(state, client) and address(state, client, 6):
                found |= self.to_open_port(client)
            own = ("tcp", TCP), ("udp", 53, "dns"), ("udp", 53, "blocked dns")
            for service, version in itertools.product(own, (4, 6)):
                if source := address(state, client, version):
                    flow = Flow(client, source, address(state, client, version, last=1), *service)
                    found[flow] = self.to_gateway(flow)
        for site, slot, client in itertools.product(SITES, (1, 2), ["web", *HOSTS]):
            if address(state, client) and (client == "web" or state[f"{site}.forward{slot}"]):
                for entry in self.entries(site):
                    for protocol, kind in (("tcp", ""), ("udp", "steady")):
                        flow = Flow(
                            client, address(state, client), entry, protocol, forward_port(site, slot), kind
                        )
                        found[flow] = self.to_forward(flow, site, state[f"{site}.forward{slot}"])
        for site in SITES:
            found |= self.from_providers(site)
        if laptop_endpoint(state):
            found |= self.from_laptop(services)
        if state["b1.peer"]:
            found |= self.with_peer(services)
        found |= self.to_lab() | self.to_further_address()
        return {flow: outcome for flow, outcome in found.items() if outcome.server != "?"}

    def to_open_port(self, host):
        """Only that port of a host with a delegated prefix answers, through each provider."""
        inner, found = Flow("web", WEB_6, address(self.state, host, 6), "tcp", HTTP), {}
        opened = Outcome(host if self.allow(("b1",), inner, host, True) else None, (WEB_6,))
        for outside in outside_addresses(self.state, host).values():
            found[inner._replace(destination=outside)] = opened
            found[inner._replace(destination=outside, port=TCP)] = Outcome(None)
        return found

    def to_lab(self):
        """A network behind a router belongs to that router's network. Chains know networks by their prefixes."""
        found = {}
        for client in (
            ("hqa", "b2a", "b1b") if not (self.state["b1.attachment"] or self.state["b1.block"]) else ()
        ):
            if source := address(self.state, client):
                flow = Flow(client, source, LAB_HOST, "tcp", TCP)
                is_published = (
                    any(self.state[f"b1.forward{slot}"] for slot in (1, 2)) or self.state["b1.exit"]
                )
                if self.state["b1.route"] and not is_published:
                    found[flow] = self.to_host(flow, "b1a")
        return found

    def to_further_address(self):
        """Only the open port of a 1:1 NAT answers."""
        if self.state["b1.exit"] not in (FOR_NETWORK, FOR_HOST) or 1 not in working(self.state, "b1"):
            return {}
        closed, opened = (Flow("web", WEB, self.state["b1.exit"], "tcp", port) for port in (HTTP, TCP))
        inner = opened._replace(destination=address(self.state, "b1a"))
        passes = self.state["b1.exit"] == FOR_HOST and self.allow(("b1",), inner, "b1a", True)
        return {closed: Outcome(None), opened: Outcome("b1a" if passes else None, (WEB,))}

    def from_laptop(self, services):
        """``docs/wan/remote-access.md``: a device is a host of an isolated network."""
        source, found = address(self.state, LAPTOP, last=2), {}
        for server, service in itertools.product([*HOSTS, "web"], services):
            if destination := address(self.state, server):
                flow = Flow(LAPTOP, source, destination, *service)
                found[flow] = self.to_internet(flow) if server == "web" else self.to_host(flow, server)
        flow = Flow(LAPTOP, source, address(self.state, LAPTOP, last=1), "tcp", TCP)
        return found | {flow: self.to_gateway(flow)}

    def with_peer(self, services):
        """Return the outcomes between the hosts of b1 and its IPsec peer, in both directions."""
        found = {}
        for host, service in itertools.product(("b1a", "b1b"), services):
            for client, server in itertools.permutations((host, PEER)) if network(self.state, host) else ():
                flow = Flow(client, address(self.state, client), address(self.state, server), *service)
                passes = self.allow(("b1",), flow, server)
                found[flow] = Outcome(server if passes else None, (flow.source,), ("b1",) * (server == PEER))
        return found

    def entries(self, site):
        """Return the public addresses at which a site could publish a port."""
        own = {public(site, n) for n in working(self.state, site) if n != 2}
        return sorted(own | {public("hq", n) for n in working(self.state, "hq")})

    def from_providers(self, site):
        """Return the outcomes of what the providers send unasked: to the hosts behind a gateway, and to its ports."""
        found = {}
        hosts = [host for host in HOSTS if network(self.state, host) and site in ("hq", host[:2])]
        for n in working(self.state, site):
            own, router = uplink_ends(site, n)
            for host in hosts:
                found[Flow("net", router, address(self.state, host), "udp", UDP)] = Outcome(None)
            has_rules = any("to gateway" in rule for rule in self.state[f"{site}.rules"])
            if is_managed(self.state, site):
                answering = "?" if has_rules else site
                found[Flow("net", router, own, "icmp")] = Outcome(
                    answering if self.state.get(f"{site}.ping") else None
                )
                found |= {Flow("net", router, own, "tcp", port): Outcome(None) for port in (SSH, TCP)}
            else:
                flow = Flow("net", router, own, "tcp", TCP)
                found[flow] = Outcome("?" if has_rules else site)
        return found

    def on_standby(self):
        """Return the outcomes after a takeover. The standby has other public addresses, and no IPv6 uplink."""
        hosts = {address(self.state, host, version) for host in HOSTS for version in (4, 6)}
        return {
            flow: Outcome(outcome.server)
            for flow, outcome in self.outcomes().items()
            if flow.destination in (WEB, *hosts) and flow.kind != "steady" and flow.client != "net"
        }

    def on_backup(self, site):
        """Return those of a branch's Internet traffic while its headquarters is lost. The backup has no rules."""
        return {
            flow: Outcome("web" if self.allow((site,), flow, "web") else None, (BACKUP_ADDRESS,))
            if is_from_headquarters(outcome)
            else outcome
            for flow, outcome in self.outcomes().items()
            if (flow.client[:2], flow.destination) == (site, WEB)
        }

    def zone(self, site, end):
        return network(self.state, end)["zone"] if end[:2] == site else None

    def matches(self, site, word, end, its_address):
        if "gateway" in (word, end):
            return word == end
        if end == PEER:
            return word in ("any", PEER_NAME)
        names = ["internet", "list:web", "addresses:web"] if end == "web" else [f"site:{end[:2]}"]
        if end != "web":
            names += [f"zone:{self.zone(site, end)}", f"network:{end[2]}"] if end[:2] == site else ["sites"]
        if ":" in its_address and word.startswith("10."):  # the walk names addresses only to deny them
            return self.may_have(site, word, end)
        return word in ("any", its_address, *names, *PEOPLE * ((site, end) == ("b1", LAPTOP)))

    def may_have(self, site, named, end):
        """Whether, for all that a gateway knows, an IPv6 host has an IPv4 address of its site's range."""
        if end[:2] == site:
            return named == address(self.state, end)
        is_own = named in (address(self.state, site + each) for each in "ab")
        return end != "web" and not is_own and bool(self.state.get(f"{site}.aggregate"))

    def rules_from(self, site, flow, is_for_names=False):
        """For names, a rule with a schedule counts if it allows."""
        for rule in self.state[f"{site}.rules"]:
            if rule.startswith("deny") and "during" in rule if is_for_names else LATER in rule:
                continue
            plain = rule.replace(NOW, "").replace(LATER, "").replace("ports:own", f"tcp:{TCP} udp:{UDP}")
            action, source, _, destination, *services = plain.split()
            opens_peer = flow.client != PEER or source == PEER_NAME
            if self.matches(site, source, flow.client, flow.source) and (opens_peer or action == "deny"):
                yield action == "allow", destination, services

    def rule_verdict(self, site, flow, server):
        for is_allowed, destination, services in self.rules_from(site, flow):
            is_service = not services or {flow.protocol, f"{flow.protocol}:{flow.port}"} & set(services)
            opens_peer = server != PEER or destination == PEER_NAME
            if (
                is_service
                and self.matches(site, destination, server, flow.destination)
                and (opens_peer or not is_allowed)
            ):
                return is_allowed
        return False if PEER in (flow.client, server) else None

    def gets_public_names(self, site, flow):
        for is_allowed, destination, services in self.rules_from(site, flow, is_for_names=True):
            if (
                destination in ("any", "internet", "list:web")
                if is_allowed
                else destination in ("any", "internet") and not services
            ):
                return is_allowed
        return self.zone(site, flow.client) != "isolated"

    def is_filtered(self, host):
        words = {"url_filter", EXCEPTING} if host[2] == "a" else {"url_filter", f"url_filter{FOR_B}"}
        return not words.isdisjoint(self.functions_of(host[:2], host))

    def zones_allow(self, site, flow, server, is_forwarded):
        if (verdict := self.rule_verdict(site, flow, server)) is not None:
            return verdict
        if own := self.zone(site, flow.client):
            return own == "trusted" or (own == "internet_only" and (server == "web" or is_forwarded))
        forwards = filter(None, (self.state[f"{site}.forward{slot}"] for slot in (1, 2)))
        published = [
            (each["target"], each["protocol"], each["port"]) for each in forwards if not each["sources"]
        ]
        if (site, self.state["b1.exit"]) == ("b1", FOR_HOST):
            published.append((address(self.state, "b1a"), "tcp", TCP))
        is_published = (flow.destination, flow.protocol, flow.port) in published
        return self.zone(site, server) in (None, "trusted") or is_forwarded or is_published

    def is_inspected(self, site, end):
        point = self.state[f"{site}.attachment"]
        return bool(point) and end[:2] == site and (end[2] == "a" or point["covers_all_networks"])

    def translated(self, flow):
        """Return a flow as it leaves its client's chain."""
        if flow.port == TRANSLATED and self.state[f"{flow.client[:2]}.nat"]:
            return flow._replace(source=address(self.state, flow.client, last=200))
        return flow

    def functions_of(self, site, host):
        """Return those of all chains that match a host, in both directions. The guests' may skip the general one."""
        if not self.is_inspected(site, host):
            return set()
        general, guests = (set(self.state[f"{site}.{name}"] or ()) for name in ("chain", "guests"))
        if host[2] != "b":
            return general
        return guests if self.state[f"{site}.skips"] else general | guests

    def chain_allows(self, site, flow, server):
        denying = {f"{action} {flow.protocol} {flow.port}" for action in ("deny", "reject")}
        if flow.kind == "blocked":
            denying |= {"url_filter", "suricata"} | ({EXCEPTING} if flow.client != f"{site}b" else set())
        if flow.client[:2] != site:
            denying.add("outbound")
        if flow.port == UDP:
            denying.add("appliance")
        if flow.client == f"{site}b":
            denying |= {word + FOR_B for word in denying}
        elif server == f"{site}b" and "suricata" in denying:
            denying.add(f"suricata{FOR_B}")
        return denying.isdisjoint(self.functions_of(site, flow.client) | self.functions_of(site, server))

    def is_blocked(self, end):
        return self.state.get(f"{end[:2]}.block") == end[2]

    def allow(self, sites, flow, server, is_forwarded=False):
        if self.is_blocked(flow.client) or self.is_blocked(server):
            return False
        return all(
            self.zones_allow(each, self.translated(flow), server, is_forwarded)
            and self.chain_allows(each, flow, server)
            for each in sites
        )

    @staticmethod
    def path(one, other):
        return (one,) if one == other else tuple(dict.fromkeys((one, "hq", other)))

    def to_host(self, flow, server):
        sites = self.path(flow.client[:2], server[:2])
        if len(sites) > 1 and any(self.state.get(f"{site}.deleted") for site in sites):
            return Outcome(None)
        has_delegated = any(is_delegated(self.state, end) for end in (flow.client, server))
        if len(sites) > 1 and ":" in flow.source and has_delegated:
            return Outcome(None)
        is_allowed = self.allow(sites, flow, server) and (len(sites) < 3 or self.state["hq.connects"])
        if (
            is_allowed
            and len(sites) > 1
            and {self.zone("hq", flow.client), self.zone("hq", server)} - {None, "trusted"}
        ):
            return Outcome("?")  # branches have routes only to the headquarters' trusted networks
        return Outcome(server if is_allowed else None, (self.translated(flow).source,), sites)

    def to_internet(self, flow):
        site = flow.client[:2]
        if not is_managed(self.state, site):  # the rest depends on the gateway's own routes and NAT
            return Outcome("?" if self.allow((site,), flow, "web") else None)
        classes = self.state.get(f"{site}.classes", {})
        mode = classes.get({UDP: "voice", TCP: "bulk"}.get(flow.port), self.state[f"{site}.internet"])
        if ":" in flow.source and is_delegated(self.state, flow.client):
            lines = outside_addresses(self.state, flow.client)
            chosen = lines.get(exit_line(self.state)) if flow.client == "b1a" else None
            passes = mode == "local" and lines and self.allow((site,), flow, "web")
            return Outcome("web" if passes else None, (chosen,) if chosen else tuple(lines.values()), (site,))
        if ":" in flow.source:  # the gateway's own IPv6 route leads over wan1
            is_routed = mode == self.state[f"{site}.internet"] == "local" and 1 in working(self.state, site)
            passes = is_routed and flow.source.startswith("2001:") and self.allow((site,), flow, "web")
            return Outcome(
                "web" if passes else None, (flow.source,), (site,) * (1 in working(self.state, site))
            )
        sites = (site, "hq") if mode == "headquarters" else (site,)
        exits = tuple(public(sites[-1], n) for n in working(self.state, sites[-1]))
        if (flow.client, mode) == ("b1a", "local") and exit_line(self.state) in working(self.state, site):
            chosen = self.state["b1.exit"]
            if flow.kind == "steady" or self.translated(flow) != flow:
                return Outcome("?")  # an open connection keeps its address
            exits = (chosen if chosen in (FOR_NETWORK, FOR_HOST) else public(site, chosen),)
        elif (flow.client, mode, self.state["b1.exit"]) == ("b1a", "local", FOR_HOST):
            return Outcome(None if self.translated(flow) == flow else "?")  # it has no other address
        if flow.kind == "steady" and classes:
            return Outcome("?")  # "a connection's first packet decides"
        return Outcome("web" if mode != "off" and self.allow(sites, flow, "web") else None, exits, sites)

    def to_gateway(self, flow):
        site = flow.client[:2]
        has_scheduled = any("gateway" in rule and "during" in rule for rule in self.state[f"{site}.rules"])
        if flow.port == 53 and (self.state[f"{site}.internet"] == "off" or has_scheduled):
            return Outcome("?")
        verdict = self.rule_verdict(site, flow, "gateway")
        if flow.port != 53:
            is_allowed = self.zone(site, flow.client) == "trusted" if verdict is None else verdict
            return Outcome(site if is_allowed else None, (flow.source,), (site,))
        resolves = self.gets_public_names(site, flow) if verdict is None else verdict
        if (
            not resolves
            or self.is_blocked(flow.client)
            or (flow.kind != "dns" and self.is_filtered(flow.client))
        ):
            return Outcome(None)  # the resolver may get the query, and refuse the name
        return Outcome(site, (flow.source,), (site,))

    def to_forward(self, flow, site, forward):
        entry, home = "hq" if flow.destination in HQ_LINES.values() else site, flow.client[:2]
        server = forward and next(
            (each for each in HOSTS if address(self.state, each) == forward["target"]), None
        )
        if (
            not server
            or forward["protocol"] != flow.protocol
            or (forward.get("only_on") and flow.destination != public(site, 1))
            or entry != ("hq" if forward["via"] == "headquarters" else site)
        ):
            return Outcome(None if flow.client == "web" else "?")
        if site != "hq" and not is_managed(self.state, site):
            return Outcome("?")
        inner, sites = (
            flow._replace(destination=forward["target"], port=forward["port"]),
            self.path(entry, site),
        )
        from_outside = self.allow(sites, inner._replace(client="web", source=WEB), server, True)
        if flow.client == "web":
            if forward["sources"] not in ([], [WEB]):
                return Outcome(None)
            return Outcome(
                server if from_outside else None, (WEB,), sites if len(sites) == 1 or from_outside else ()
            )
        # A LAN host is sure to get through only if it may, whether it counts as itself or as an Internet client.
        is_sure = (
            not forward["sources"] and from_outside and self.allow(self.path(home, site), inner, server, True)
        )
        is_sure = is_sure and self.chain_allows(home, flow, "web")
        if home != site:
            is_sure = is_sure and (entry == "hq" if home == "hq" else self.to_internet(flow).server == "web")
        return Outcome(server if is_sure else "?")
