"""Role ``mptcp.enforcer``: stops connections that a verdict names, on the gateway that their packets pass.

Spec: ``{"verdicts": [{"id": 5, "flows": [["10.1.1.10", 40000, "10.2.0.10", 5001]], "tokens": [2399802061],
"expires_at_s": 1764129600.0}]}``; ``{}`` or no verdicts: nothing of ours is left on the device.

All is one table of nftables, replaced whole in one transaction; other tables are not touched. Flows are stopped in both
directions. A later subflow is stopped by its SYN, which names the token, in the kernel: no packet of it passes, and the
portal need not be there. A verdict ends by its time in the kernel too, with neither portal nor agent.
"""

import asyncio
import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.checks import list_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import require_program
from nfvportal.datapath.linux.nftables import NftTable, chain, nft
from nfvportal.datapath.linux.numbers import BLOCK_FORWARD, BLOCK_INPUT, BLOCK_OUTPUT

TABLE: Final = "nfvportal_mptcp"
VERDICTS_MAX: Final = 256
FLOWS_MAX: Final = 256
TOKENS_MAX: Final = 64
CHECK_EVERY_S: Final = 10.0
HOOKS: Final = (BLOCK_FORWARD, BLOCK_INPUT, BLOCK_OUTPUT)
Flow = tuple[str, int, str, int]


@dataclass(frozen=True, slots=True)
class EnforcedVerdict:
    """One verdict: its flows in either direction, and the tokens that joins of its connection name."""

    id: int
    flows: tuple[Flow, ...]
    tokens: tuple[int, ...]
    expires_at_s: int


def parse_enforcer_spec(spec: Mapping[str, Any]) -> tuple[EnforcedVerdict, ...]:
    """Return the checked verdicts.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    if unknown := sorted(spec.keys() - {"verdicts"}):
        raise InvalidInputError(str(unknown[0])[:64], "is not a field of an enforcer")
    verdicts = list_of("verdicts", spec.get("verdicts", []), 0, VERDICTS_MAX, "block rules")
    return tuple(_verdict(f"verdicts[{index}]", item) for index, item in enumerate(verdicts))


def _verdict(field: str, item: object) -> EnforcedVerdict:
    if not isinstance(item, dict) or item.keys() != {"id", "flows", "tokens", "expires_at_s"}:
        raise InvalidInputError(field, "must have id, flows, tokens, expires_at_s and nothing else")
    flows = list_of(f"{field}.flows", item["flows"], 0, FLOWS_MAX, "flows")
    tokens = list_of(f"{field}.tokens", item["tokens"], 0, TOKENS_MAX, "tokens")
    return EnforcedVerdict(
        whole_of(f"{field}.id", item["id"], 0, 2**63 - 1),
        tuple(_flow(f"{field}.flows[{index}]", flow) for index, flow in enumerate(flows)),
        tuple(
            whole_of(f"{field}.tokens[{index}]", token, 0, 2**32 - 1) for index, token in enumerate(tokens)
        ),
        _moment(f"{field}.expires_at_s", item["expires_at_s"]),
    )


def _flow(field: str, item: object) -> Flow:
    if not isinstance(item, list) or len(item) != 4:
        raise InvalidInputError(field, "must be an address, a port, an address and a port")
    try:
        a, b = ip_address(item[0]), ip_address(item[2])
    except ValueError as error:
        raise InvalidInputError(field, "must hold two IP addresses") from error
    is_plain = all(isinstance(text, str) and "%" not in text for text in (item[0], item[2]))
    if a.version != b.version or not is_plain:  # a scope could hold anything, and become a command of nft
        raise InvalidInputError(field, "must hold two addresses of one version, as text and without a scope")
    return str(a), whole_of(field, item[1], 0, 65535), str(b), whole_of(field, item[3], 0, 65535)


def _moment(field: str, value: object) -> int:
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < 2**33:
        raise InvalidInputError(field, "must be a time in epoch seconds")
    return int(value)


def table_text(verdicts: Sequence[EnforcedVerdict]) -> str:
    """Return the table that holds exactly these verdicts; empty without any."""
    if not verdicts:
        return ""
    jumps = (f"meta time < {verdict.expires_at_s} jump verdict-{verdict.id}" for verdict in verdicts)
    chains = [
        *(chain(f"verdict-{verdict.id}", "", *_rules(verdict)) for verdict in verdicts),
        chain("verdicts", "", *jumps),
        *(chain(hook.name, hook, "meta l4proto tcp jump verdicts") for hook in HOOKS),
    ]
    return "\n".join([f"table inet {TABLE} {{", *chains, "}"])


def _rules(verdict: EnforcedVerdict) -> list[str]:
    rules = []
    for family, mark in (("ip", "."), ("ip6", ":")):
        flows = [flow for flow in verdict.flows if mark in flow[0]]
        ends = [f"{a} . {p} . {b} . {q}, {b} . {q} . {a} . {p}" for a, p, b, q in flows]
        if ends:
            key = f"{family} saddr . tcp sport . {family} daddr . tcp dport"
            rules.append(f"{key} {{ {', '.join(dict.fromkeys(ends))} }} counter drop")
    # MP_JOIN of a SYN: kind 30, length 12, subtype 1 in the upper half of the third byte, token from the fifth on.
    join = "tcp flags & (syn | ack) == syn tcp option @30,16,4 1 tcp option @30,32,32"
    # One rule each: nft 1.1.3 (Debian 13) crashes when it reads a rule that looks this field up in a set.
    rules += [f"{join} 0x{token:08x} counter drop" for token in dict.fromkeys(verdict.tokens)]
    return rules


class Enforcer:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._wanted: tuple[EnforcedVerdict, ...] = ()
        self._in_force: tuple[EnforcedVerdict, ...] = ()
        self._keeper: asyncio.Task[None] | None = None
        self._lock = asyncio.Lock()
        self._table = NftTable(TABLE)

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Stop what the spec names, and nothing else.

        Raises:
            InvalidInputError: a field breaks its limit, or nft is missing.
            OSError: nft rejects the rules.
        """
        self._wanted = parse_enforcer_spec(spec)
        if spec:
            require_program("nft")
        await self._enforce()
        if self._keeper is None:
            self._keeper = asyncio.create_task(self._keep(), name="mptcp enforcer")

    def snapshot(self) -> Mapping[str, object]:
        """Return which verdicts are in force here and how many packets each has stopped."""
        return {
            "verdicts": [verdict.id for verdict in self._in_force],
            "dropped_counts": {str(key): count for key, count in dropped_counts().items()},
        }

    async def withdraw(self) -> None:
        """Stop nothing any more: our table goes."""
        await self.apply({})

    async def close(self) -> None:
        """Stop looking after the table; what is in force stays, and ends by its time."""
        await end_task(self._keeper)
        self._keeper = None

    async def _enforce(self) -> None:
        async with self._lock:
            now_s = time.time()
            alive = tuple(verdict for verdict in self._wanted if verdict.expires_at_s > now_s)
            await asyncio.to_thread(self._table.ensure, table_text(alive))
            self._in_force = alive

    async def _keep(self) -> None:
        """Take away what is over, and put back what somebody else took away."""
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            try:
                await self._enforce()
            except (InvalidInputError, OSError) as error:
                self._context.emit("mptcp.enforcer_failed", {"error": str(error)[:500]})


def dropped_counts() -> dict[int, int]:
    """Return verdict -> packets stopped since its rules were last replaced; empty where nothing is in force."""
    try:
        rows = json.loads(nft("--json", "list", "table", "inet", TABLE))["nftables"]
    except (InvalidInputError, OSError):
        return {}
    counts: dict[int, int] = {}
    for row in rows:
        rule = row.get("rule", {})
        name, _, number = str(rule.get("chain", "")).partition("-")
        if name == "verdict" and number.isdigit():
            counted = sum(
                part["counter"]["packets"] for part in rule["expr"] if isinstance(part.get("counter"), dict)
            )
            counts[int(number)] = counts.get(int(number), 0) + counted
    return counts
