"""Suricata's rule syntax, as far as it takes to filter rules and to change their actions. Suricata validates them."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

# Suricata reads lines in pieces of this size, and would take the rest of a longer one for another rule.
RULE_BYTES_MAX: Final = 8190
_RULE: Final = re.compile(r"(alert|drop|pass|reject\w*|config)[ \t]+\S[^(]*\(")
_OPTION: Final = re.compile(r"\s*([^\s:;]+)\s*(?::((?:\\.|[^\\;])*))?;")
_SID: Final = re.compile(r"(?<!\\)[;(]\s*sid\s*:\s*(\d+)\s*[;)]", re.IGNORECASE)
_STATED_SEVERITY: Final = re.compile(r"(?:^|,)\s*signature_severity\s+(\w+)", re.IGNORECASE)
_CLASS: Final = re.compile(
    r"^\s*config\s+classification\s*:\s*([^,\s]+)\s*,.*,\s*(\d{1,3})\s*$", re.MULTILINE
)
# In a rule set, this comment and a name precede the rules of each file of its archive.
FILE_MARK: Final = "# file: "
_SEVERITIES: Final = {"critical": "high", "major": "high", "minor": "medium", "informational": "low"}
# Suricata may check a rule that has no other keyword only at the start of a flow.
_FLOW_KEYWORDS: Final = frozenset({
    "app-layer-protocol", "classtype", "flow", "flowbits", "gid", "geoip", "ip_proto", "iprep", "metadata", "msg",
    "priority", "reference", "rev", "sid", "tag", "target", "threshold", "xbits",
})  # fmt: skip
# The group of the alerts that only announce a release; ``shipped/suricata_ids.yaml`` has it too.
RELEASE_GID: Final = 2_000_000_054
# In ``home_net``, it says that the site's global IPv6 prefixes are not all known.
IPV6_INTERNET: Final = "2000::/3"
_DROPPED_BIT, _RELEASE_BIT = "nfvportal.dropped", "nfvportal.release"
_BYPASS: Final = re.compile(r"(?<=[^\\][;(])\s*bypass\s*;", re.IGNORECASE)
_NO_ALERT: Final = re.compile(r"(?<=[^\\][;(])\s*(?:flowbits\s*:\s*)?noalert\s*;", re.IGNORECASE)


class RuleLine(NamedTuple):
    """What Suricata would try to parse as a rule, and the number of its first line."""

    number: int
    text: str

    @property
    def is_rule(self) -> bool:
        """Whether it starts with an action and a header."""
        return _RULE.match(self.text) is not None


def rule_lines(text: str) -> Iterator[RuleLine]:
    r"""Yield the rules of a file, each on one line. Like Suricata, skip comments and indented lines.

    >>> list(rule_lines("# off\nalert ip any any -> any any \\\n  (sid:1;)\r\n indented"))
    [RuleLine(number=2, text='alert ip any any -> any any   (sid:1;)')]
    """
    start, pending = 0, ""
    for number, raw in enumerate(text.split("\n"), 1):
        line = raw.rstrip(" \t\r\v\f")
        if not pending:
            if not line or line[0] in "# \t\r":
                continue
            start = number
        if line.endswith("\\"):
            pending += line.rstrip("\\ \t") + (" " if line.rstrip("\\")[-1:] in " \t" else "")
        else:
            yield RuleLine(start, pending + line)
            pending = ""
    if pending:
        yield RuleLine(start, pending)


def options_of(rule: str) -> list[tuple[str, str]]:
    """Return the keywords of a rule in lower case, each with its value."""
    body = rule.partition("(")[2].rstrip().removesuffix(")") + ";"
    return [(keyword.lower(), value.strip()) for keyword, value in _OPTION.findall(body)]


def sid_of(rule: str) -> str:
    """Return a rule's signature ID; empty if it has none."""
    return str(int(found[1][:20])) if (found := _SID.search(rule)) else ""


def stated_severity(rule: str) -> str:
    """Return the severity in a rule's ``signature_severity``; empty without one, or with an explicit ``priority``.

    >>> stated_severity("alert ip any any -> any any (metadata:tag x, signature_severity Minor; sid:1;)")
    'medium'
    """
    options = options_of(rule)
    if any(keyword == "priority" for keyword, _ in options):
        return ""
    found = _STATED_SEVERITY.search(",".join(value for keyword, value in options if keyword == "metadata"))
    return _SEVERITIES.get(found[1].lower(), "") if found else ""


def class_priorities(config: str) -> dict[str, int]:
    """Return the priority of each class in a ``classification.config``."""
    return {name.lower(): int(priority) for name, priority in _CLASS.findall(config)}


def severity_of(rule: str, classes: Mapping[str, int]) -> str:
    """Return the severity that a rule's alerts have.

    >>> severity_of("alert ip any any -> any any (classtype:trojan; sid:1;)", {"trojan": 1})
    'high'
    """
    options = dict(options_of(rule))
    priority = options.get("priority") or str(classes.get(options.get("classtype", "").lower(), 3))
    return stated_severity(rule) or {"1": "high", "2": "medium"}.get(priority, "low")


def is_silent(rule: str) -> bool:
    """Whether a rule only prepares others or releases flows, so that its match is no finding."""
    return _NO_ALERT.search(rule) is not None or has_bypass(rule)


def counts_matches(rule: str) -> bool:
    """Whether a rule acts only on every nth match. Dropping that one packet stops nothing: it is sent again."""
    thresholds = (value for keyword, value in options_of(rule) if keyword == "threshold")
    return "threshold" in rule and any(re.search(r"type\s+threshold", value) for value in thresholds)


def flow_bits(rule: str, *commands: str) -> set[str]:
    """Return the flow bits on which a rule uses one of some commands."""
    if "flowbits" not in rule:
        return set()
    uses = (value.partition(",") for keyword, value in options_of(rule) if keyword == "flowbits")
    return {name.strip() for verb, _, names in uses if verb.strip() in commands for name in names.split("|")}


def with_action(rule: str, action: str) -> str:
    """Return a rule with the action ``alert`` or ``drop``; empty for ``disabled``.

    A disabled rule that sets bits for other rules keeps doing so, without an alert.
    """
    if not (found := _RULE.match(rule)) or found[1] in ("pass", "config"):
        return "" if action == "disabled" else rule
    rest = rule[found.end(1) :]
    if action != "disabled":
        return action + rest
    options = options_of(rule)
    if any(keyword in ("flowbits", "xbits") and value.startswith("set") for keyword, value in options):
        return _with_option(f"alert{rest}", "noalert")
    return ""


def drops_at_flow_start(rule: str) -> bool:
    """Whether a rule drops, and Suricata may check it only against the first packets of a flow."""
    if not rule.startswith(("drop", "reject")) or "content:" in rule:
        return False
    return all(keyword in _FLOW_KEYWORDS for keyword, _ in options_of(rule))


def for_each_packet(rule: str) -> str:
    """Return a rule with a condition on the packet that always holds, so that Suricata checks every packet."""
    return _with_option(rule, "ttl:>0")


def has_bypass(rule: str) -> bool:
    """Whether a rule makes Suricata stop inspecting a flow."""
    return "bypass" in rule.lower() and any(keyword == "bypass" for keyword, _ in options_of(rule))


def announcing(rule: str) -> str:
    """Return a rule that announces its ``bypass``, if it would do that without an alert.

    >>> announcing("alert tcp any any -> any 873 (bypass; noalert; sid:1;)")
    'alert tcp any any -> any 873 (gid:2000000054; bypass; sid:1;)'
    """
    if not (rule.startswith("alert") and has_bypass(rule)) or "gid" in dict(options_of(rule)):
        return rule
    loud = _NO_ALERT.sub("", rule)
    return rule if loud == rule else _with_option(loud, f"gid:{RELEASE_GID}")


def without_bypass_after_drop(rule: str) -> str:
    """Return a drop rule that marks its flow, or a ``bypass`` rule that skips marked flows.

    Many rules drop only the packet, and Suricata would pass its retransmission in a bypassed flow. It checks drop
    rules before alert rules, so this also holds if one packet matches both. It ignores such a condition in a rule
    for frames, which therefore leaves the bypass to one of ``release_rules``, at the next packet.
    """
    if rule.startswith(("drop", "reject")):
        return _with_option(rule, f"flowbits:set,{_DROPPED_BIT}")
    if not (rule.startswith("alert") and has_bypass(rule)):
        return rule
    options = dict(options_of(rule))
    if "frame" not in options:
        return _with_option(rule, f"flowbits:isnotset,{_DROPPED_BIT}")
    quiet = " noalert;" if options.get("gid") == str(RELEASE_GID) else ""
    return _BYPASS.sub(f" flowbits:set,{_RELEASE_BIT};{quiet}", rule)


def release_rules(depth_bytes: int, *, is_inline: bool = False) -> str:
    """Return the rules that bypass a flow after its TLS handshake, and at a stream depth unless that is 0.

    Suricata can do both by its configuration, but reports that only when the flow has ended. The handshake is over with
    the server's first encrypted record, so a client cannot end the inspection by itself.
    """
    rules = {"tls": 'flow:to_client; frame:tls.pdu; content:"|17 03|"; startswith;'}
    if depth_bytes:
        rules["tcp"] = f"stream_size:either,>,{depth_bytes};"
    if is_inline:
        rules["ip"] = f"flowbits:isset,{_RELEASE_BIT};"
    return "".join(
        f'alert {proto} any any -> any any (msg:"Flow released"; {test} bypass; gid:{RELEASE_GID}; sid:{sid};)\n'
        for sid, (proto, test) in enumerate(rules.items(), RELEASE_GID)
    )


def _with_option(rule: str, option: str) -> str:
    return rule.replace("(", f"({option}; ", 1)


def external_net(home_net: Iterable[str]) -> str:
    """Return the value of ``EXTERNAL_NET``. An address that only ``IPV6_INTERNET`` makes home is external too.

    >>> external_net(["10.0.0.0/8", "2000::/3"])
    '![10.0.0.0/8,::/128]'
    """
    return negated([prefix for prefix in home_net if prefix != IPV6_INTERNET])


def negated(prefixes: Iterable[str]) -> str:
    """Return all other addresses. Suricata negates a list only within the IP versions that it has."""
    listed = list(prefixes)
    versions = {":" in prefix for prefix in listed}
    listed += [nothing for nothing in ("0.0.0.0/32", "::/128") if (":" in nothing) not in versions]
    return f"![{','.join(listed)}]"
