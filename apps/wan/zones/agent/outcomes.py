"""The chains in which the rules of zones end: they count, log, and accept or reject.

With many rules, checking every packet costs too much. The table then remembers the flows that have passed, until it is
replaced. A new connection is always checked.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.shared.agent.nft import exported
from apps.wan.zones.engine.rules import MAX_RULES, PRESET_DENIALS, ZoneRule, rule_key
from nfvportal.datapath.linux.nftables import BALANCING_CHAINS, FAMILIES, chain, named_set

# A denied packet has the number of its rule as its mark. The zones' presets follow the operator's rules.
PRESET_NUMBERS: Final = {name: MAX_RULES + at for at, name in enumerate(PRESET_DENIALS, 1)}
# Denials are spread over several logs, so that a scan fills only one. The agent reads them before entries expire.
LOG_COUNT, LOG_SIZE, LOG_TIMEOUT_S = 16, 256, 20
PASSED_SET, PASSED_SIZE, PASSED_TIMEOUT_S = "passed", 1 << 18, 30
FEW_RULES: Final = 16
_IS_OPEN: Final = "ct state established meta l4proto { tcp, udp }"


def log_set(number: int) -> str:
    """Return the set that holds the connections that a rule has denied."""
    return f"denied{number % LOG_COUNT}"


def is_long(lan: LanSpec) -> bool:
    """Whether open connections skip the rules."""
    return len(lan.rules) > FEW_RULES


class Outcomes:
    """Those of one IP version. Without ``counts`` they are the guard's, which can hold no state.

    Attributes:
        accept: the statement that lets a packet in transit pass.
        shortcut: the rule by which open connections skip the others; may be empty.
    """

    def __init__(self, lan: LanSpec, version: int, *, counts: bool, exports: bool) -> None:
        self._exports = exports
        self._version, self._ip, self._counts = version, FAMILIES[version], counts
        self._remembers = counts and is_long(lan)
        self.accept = "goto permit" if self._remembers else "accept"
        self.shortcut = (f"jump {BALANCING_CHAINS}passed" if counts else f"{_IS_OPEN} accept") * is_long(lan)

    def parts(self, rules: Mapping[int, ZoneRule]) -> Iterator[str]:
        """Yield the chain ``ruleN`` of each of some rules, those of the presets, and what they use."""
        if self._remembers:
            yield from self._memory()
        denials = {
            f"rule{at}": (at, f"zone rule {at}", rule.text)
            for at, rule in rules.items()
            if rule.action == "deny"
        }
        denials |= {name: (PRESET_NUMBERS[name], reason, reason) for name, reason in PRESET_DENIALS.items()}
        for log in sorted({log_set(number) for number, _, _ in denials.values()}):
            yield from self._rejection(log)
        for name, (number, reason, text) in denials.items():
            marking = f"meta mark set {number} " * self._counts
            verdict = f'{marking}goto {log_set(number)} comment "{reason}"'
            yield from self._counted(name, "!= invalid", verdict, exported(rule_key(text)) * self._exports)
        for at in (at for at, rule in rules.items() if rule.action == "allow"):
            yield from self._counted(f"rule{at}", "new", f'{self.accept} comment "zone rule {at}"')

    def _counted(self, name: str, state: str, verdict: str, log: str = "") -> Iterator[str]:
        if self._counts:
            yield f"counter {name} {{\n}}"
        yield chain(name, "", f'ct state {state} counter name "{name}" {log}' * self._counts, verdict)

    def _memory(self) -> Iterator[str]:
        address = f"ipv{self._version}_addr"
        # nft 1.0.6 may crash on a key of more than five fields.
        kinds = f"iface_index . {address} . {address} . inet_service . inet_service"
        flow = f"iif . {self._ip} saddr . {self._ip} daddr . th sport . th dport"
        limits = f"size {PASSED_SIZE}; flags dynamic, timeout; timeout {PASSED_TIMEOUT_S}s"
        yield named_set(PASSED_SET, f"{kinds}; {limits}", ())
        yield chain(f"{BALANCING_CHAINS}passed", "", f"{_IS_OPEN} {flow} @{PASSED_SET} accept")
        yield chain("permit", "", f"{_IS_OPEN} add @{PASSED_SET} {{ {flow} }}", "accept")

    def _rejection(self, log: str) -> Iterator[str]:
        """Local hosts and other sites learn of it at once. An ICMP error to another site would miss the tunnels."""
        address, icmp = f"ipv{self._version}_addr", "icmp" if self._version == 4 else "icmpv6"
        connection = f"{self._ip} saddr . {self._ip} daddr . meta l4proto . th dport . meta mark"
        if self._counts:
            limits = f"size {LOG_SIZE}; flags dynamic, timeout; timeout {LOG_TIMEOUT_S}s"
            yield named_set(log, f"{address} . {address} . inet_proto . inet_service . mark; {limits}", ())
        yield chain(
            log,
            "",
            "ct state invalid drop",
            f"ct direction original update @{log} {{ {connection} counter }}" * self._counts,
            "iifname @networks meta l4proto tcp reject with tcp reset",
            f"iifname @networks reject with {icmp} type admin-prohibited",
            f"iifname @links {self._ip} saddr @inside meta l4proto tcp reject with tcp reset",
            "drop",
        )
