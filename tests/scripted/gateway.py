"""The role ``wan.gateway`` without a kernel: it reports the links, hosts and rules that a test describes.

``tests/system/internet/test_scripted_agents.py`` compares its messages with those of real gateways.
"""

import base64
import time
from dataclasses import dataclass, field, replace

from apps.wan.formats.batches import BatchKind, typed
from apps.wan.formats.gateway_spec import parse_gateway_spec, parse_settings
from apps.wan.history.agent.reporter import Reporter

ROLE = "wan.gateway"
DETECTION_S = 0.15


@dataclass
class LinkScript:
    """What a link's probes find. The rates are those at the branch."""

    state: str = "up"
    direction: str = ""
    since_s: float = field(default_factory=lambda: time.time())
    rtt_ms: float = 18.0
    loss_ratio: float = 0.0
    rx_bps: int = 200_000
    tx_bps: int = 50_000


class ScriptedGateway:
    """Builds the messages. A subclass decides when samples are taken."""

    def __init__(self, context, reporter=Reporter):
        self.reporter = reporter(context)
        self.key = base64.b64encode(context.device.encode().ljust(32)).decode()
        self.asked, self.pairs, self.links, self.is_branch = (), {}, {}, False

    def configure(self, spec):
        self.asked = parse_gateway_spec(spec, self.asked)
        self.pairs = {each.name: each.spec for each in self.asked if each.spec}
        self.is_branch = any(pair.side == "a" for pair in self.pairs.values())
        self.pair_of = {link.name: pair for pair in self.pairs.values() for link in pair.links}
        self.links = {name: self.links.get(name) or LinkScript() for name in self.pair_of}
        settings = parse_settings(spec)
        counting = replace(settings, lan=replace(settings.lan, counts_usage=True))
        self.reporter.configure(list(self.pairs.values()), counting)

    def emit(self, event, **data):
        self.reporter.emit(event, data)

    def sample(self, kind, rows):
        if rows:
            self.reporter.sample(typed(kind, {name: [row[name] for row in rows] for name in rows[0]}))

    def sample_links(self, at_s, interval_s):
        rows = []
        for name, link in self.links.items():
            is_up = link.state == "up"
            rows.append({
                "at_s": at_s, "interval_s": interval_s, "link": name, "state": link.state,
                "rtt_ms": link.rtt_ms if is_up else None, "jitter_ms": 0.5 if is_up else None,
                "loss_ratio": link.loss_ratio if is_up else 1.0, "rx_bps": link.rx_bps * is_up,
                "tx_bps": link.tx_bps * is_up, "peer_rx_bps": link.tx_bps * is_up,
                "probe_gap_ms_max": 50.0 if is_up else None,
            })  # fmt: skip
        self.sample(BatchKind.LINKS, rows)

    def sample_usage(self, at_s, interval_s, hosts, destinations=()):
        """Both lists have an address, and the bytes down and up."""
        self.sample(
            BatchKind.USAGE,
            [{"at_s": at_s, "interval_s": interval_s, "hosts": hosts, "destinations": destinations}],
        )

    def sample_hosts(self, at_s, leases):
        """A lease has a MAC address, an IP address, a name and the seconds left."""
        self.sample(BatchKind.LEASES, [{"at_s": at_s, "leases": leases}])
        self.sample(
            BatchKind.HOSTS,
            [
                {"host_mac": mac, "host_address": address, "seen_at_s": int(at_s)}
                for mac, address, *_ in leases
            ],
        )

    def sample_denial(self, at_s, rule, source, destination, service):
        connection = {"source": source, "destination": destination, "service": service}
        self.sample(BatchKind.DENIED, [{"at_s": at_s, "denied_by": rule, **connection, "hit_count": 1}])

    def map_of(self, pair):
        """Return where each virtual subnet rides: at home, or on the first link that works."""
        working = [link.name for link in pair.links if self.links[link.name].state != "down"]
        riding = {index: home if home in working else working[0] for index, home in pair.home.items()}
        return {str(index): link for index, link in sorted(riding.items())}

    def snapshot(self):
        tunnel = {"public_key": self.key, "is_up": True, "endpoint": "198.51.100.18:40000", "problem": ""}
        tunnelled = [link.name for pair in self.pairs.values() for link in pair.links if link.tunnel]
        state = {
            "pairs": [self._pair_state(pair) for pair in self.pairs.values()],
            # WireGuard repeats each handshake after two minutes.
            "tunnels": [
                {"link": link, **tunnel, "handshake_at_s": (time.time() - at % 120) // 120 * 120 + at % 120}
                for at, link in enumerate(tunnelled)
            ],
            "health": {"findings": []},
        }
        if self.is_branch:
            ports = {link.name: link.uplink for pair in self.pairs.values() for link in pair.links}
            working = [ports[name] for name, link in self.links.items() if link.state == "up"]
            state["providers"] = [
                {
                    "uplink": name,
                    "state": "up" if name in working else "down",
                    "is_active": [name] == working[:1],
                    "has_route": True,
                }
                for name in dict.fromkeys(filter(None, ports.values()))
            ]
        return state

    def _pair_state(self, pair):
        usual = {"multiplier": 3, "flap_count": 0, "hold_until_s": None, "mtu_bytes": None}
        links = [
            {"name": each.name, "state": link.state, "direction": link.direction, "since_s": link.since_s}
            | usual
            for each in pair.links
            for link in [self.links[each.name]]
        ]
        facts = {"map": self.map_of(pair), "epoch": pair.epoch, "moves": []}
        return {"name": pair.name, "links": links, **facts, "refused": {}, "routes_ok": True, "problem": ""}

    def report_state(self):
        self.reporter.emit("wan.gateway.state", self.snapshot())

    def set_link(self, name, is_up):
        """Report that one link has failed or is back, while another works."""
        pair, link, now_s = self.pair_of[name], self.links[name], time.time()
        before, down_s = self.map_of(pair), now_s - link.since_s
        link.state, link.direction, link.since_s = ("up", "", now_s) if is_up else ("down", "rx", now_s)
        after = self.map_of(pair)
        moves = [
            {"index": int(index), "from": before[index], "to": after[index]}
            for index in after
            if before[index] != after[index]
        ]
        facts = {"pair": pair.name, "link": name, "moves": moves, "map": after, "epoch": pair.epoch}
        if is_up:
            self.emit("wan.link_restored", up_at_s=now_s, down_s=down_s, hold_down_s=1.0, **facts)
        else:
            facts |= {"last_heard_at_s": now_s - DETECTION_S, "detected_at_s": now_s, "acted_at_s": now_s}
            facts |= {"detection_ms": 1000 * DETECTION_S, "action_ms": 0.2, "flap_count": 1}
            self.emit("wan.link_failed", direction="rx", has_worked=True, **facts)
        if self.is_branch:
            self.report_state()

    def set_hearing(self, pair, is_heard):
        """Report that the other gateway has fallen silent on all links, or is heard again."""
        names, now_s = [link.name for link in self.pairs[pair].links], time.time()
        for link in map(self.links.get, names):
            link.state, link.direction, link.since_s = (
                ("up", "", now_s) if is_heard else ("unknown", "rx", now_s)
            )
        if is_heard:
            self.emit("wan.hearing_again", pair=pair, direction="rx")
        else:
            self.emit("wan.all_silent", pair=pair, links=names, since_s=now_s, direction="rx")
        self.report_state()


class _SteppedReporter(Reporter):
    def _each_minute(self):
        """There is no event loop: ``SteppedGateway`` asks for the summaries."""


class SteppedGateway(ScriptedGateway):
    """Takes one sample for each step of the bed's clock.

    Attributes:
        uploads_bps: address -> what this host sends.
    """

    def __init__(self, context):
        super().__init__(context, _SteppedReporter)
        self.uploads_bps = {}

    def step(self, since_s):
        at_s = round(time.time(), 3)
        interval_s = round(at_s - since_s, 3)
        self.sample_links(at_s, interval_s)
        if self.uploads_bps:
            hosts = [[address, 0, int(bps * interval_s / 8)] for address, bps in self.uploads_bps.items()]
            self.sample_usage(at_s, interval_s, hosts)
        if at_s // 60 > since_s // 60:
            self.reporter.summarise()
