"""Turns the lines that a program prints into alerts and counters, by the ``output`` rules of its manifest."""

import json
import re
import struct
from collections import OrderedDict
from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Any, Final

from apps.chains.engine.nfs.alerts import SIGNATURE_LENGTH_MAX, Alert
from apps.chains.engine.nfs.settings import PROTOCOLS
from apps.chains.engine.nfs.severities import parse_severity
from apps.chains.engine.packets.protocols import ICMP, ICMPV6
from apps.chains.engine.programs.rule_text import has_bypass, stated_severity
from apps.chains.engine.programs.templates import regex_of, render_text, template_of
from nfvportal.common.checks import fields_of, object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import flag_or_text
from nfvportal.common.inputs.nested import lookup

COUNTERS_MAX: Final = 512
RECENT_ALERTS_MAX: Final = 4096
NAME_LENGTH_MAX: Final = 64
# The server reports these next to a program's counters.
RESERVED_COUNTERS: Final = frozenset({
    "pid", "queue", "drop", "error", "restarts", "reloads", "alerts", "alerts_suppressed", "entered", "matched",
    "inferred_drops", "timed_out", "overtaken", "unmatched", "refused", "crossing", "overflow", "drops_known_by",
    "params_digest", "program_error",
})  # fmt: skip
_ENDS, _PORTS = ("proto", "src", "dst"), ("src_port", "dst_port")
_REQUIRED: Final = ("signature", *_ENDS)
_OPTIONAL: Final = (*_PORTS, "severity", "rule_id", "is_blocked", "rule")
_UNKNOWN_PROTOCOL: Final = 255
COUNTER_NAME: Final = re.compile(r"[!-~][ -~]*")
COUNT: Final = re.compile(r"[0-9]{1,19}")
_SUM: Final = re.compile(r"[0-9]{0,19}(?: [+-] [0-9]{0,19})*")
_TERM: Final = re.compile(r"(?:(-) )?([0-9]+)")
_MEMBER_COUNT: Final = re.compile(r'": ([0-9]{1,19})[,}]')


@dataclass(frozen=True, slots=True)
class OutputRule:
    """Which lines to match, by ``regex`` or else by the values in ``json``, and templates for what they yield."""

    regex: re.Pattern[str] | None
    json: Mapping[str, Any]
    alert: Mapping[str, str]
    translate: Mapping[str, Mapping[str, str]]
    add: Mapping[str, str]
    set: Mapping[str, str]
    release: Mapping[str, str]

    def fields(self, line: str, record: dict[str, Any] | None) -> dict[str, Any] | None:
        """Return the fields of a line if it matches. ``record`` is the line as a JSON object, if it is one."""
        if self.regex is not None:
            found = self.regex.search(line)
            return found.groupdict() if found else None
        return record if all(lookup(record, name) == value for name, value in self.json.items()) else None


def output_rule_of(field: str, value: object, parameters: Collection[str]) -> OutputRule:
    """Return one item of a manifest's ``output``; ``parameters`` are the placeholders of its parameters.

    Raises:
        InvalidInputError: names the field and its limit.
    """
    row = fields_of(field, value, optional=("regex", "json", "alert", "translate", "add", "set", "release"))
    if ("regex" in row) == ("json" in row):
        raise InvalidInputError(field, "must have either regex or json")
    regex = regex_of(f"{field}.regex", row["regex"]) if "regex" in row else None
    known = {*regex.groupindex, *parameters} if regex else None

    def templates(at: str, given: object) -> dict[str, str]:
        return {
            template_of(f"{field}.{at}", name, known): template_of(f"{field}.{at}.{name}", text, known)
            for name, text in object_of(f"{field}.{at}", given).items()
        }

    if "alert" in row:
        fields_of(f"{field}.alert", row["alert"], required=_REQUIRED, optional=_OPTIONAL)
    if "release" in row:
        fields_of(f"{field}.release", row["release"], required=(*_ENDS, *_PORTS))
    alert, added, assigned, release = (
        templates(key, row.get(key, {})) for key in ("alert", "add", "set", "release")
    )
    if reserved := RESERVED_COUNTERS & {*added, *assigned}:
        raise InvalidInputError(field, f"must not use the reserved counter name {min(reserved)}")
    tables = fields_of(f"{field}.translate", row.get("translate", {}), optional=alert)
    translate = {name: templates(f"translate.{name}", table) for name, table in tables.items()}
    return OutputRule(
        regex, object_of(f"{field}.json", row.get("json", {})), alert, translate, added, assigned, release
    )


class OutputParser:
    """Applies the first matching rule to each line, and keeps the resulting ``counters``.

    Attributes:
        released: the flow key of the connection that the last line released; empty for none.
    """

    def __init__(self, rules: Sequence[OutputRule], params: Mapping[str, Any]) -> None:
        self._rules, self.params, self.released = rules, params, b""
        self.counters = {name: 0 for rule in rules for name in rule.add if "{{" not in name}

    def parse(self, line: str) -> tuple[Alert, bool] | None:
        """Count a line. Return its alert, if it has one, and whether the program blocked the packet."""
        record, self.released = _json_object(line), b""
        for rule in self._rules:
            if (fields := rule.fields(line, record)) is None:
                continue
            values = {**fields, "params": self.params}
            try:
                alert = _alert(rule, values) if rule.alert else None
                self.released = _released(rule, values, alert[0] if alert else None)
            except (ValueError, struct.error):
                continue  # not an address or a port; a later rule may read the line differently
            self._count(rule.add, values, is_added=True)
            self._count(rule.set, values, is_added=False)
            return alert
        return None

    def _count(self, templates: Mapping[str, str], values: Mapping[str, Any], *, is_added: bool) -> None:
        for name_template, template in templates.items():
            name = render_text(name_template, values)[:NAME_LENGTH_MAX]
            count = count_of(render_text(template, values))
            if count is None or not COUNTER_NAME.fullmatch(name) or name in RESERVED_COUNTERS:
                continue
            if name in self.counters or len(self.counters) < COUNTERS_MAX:
                self.counters[name] = count + (self.counters.get(name, 0) if is_added else 0)


def count_of(text: str) -> int | None:
    """Return the value of a counter's filled template; ``None`` if it has none.

    An object of JSON stands for the sum of its numbers, and a missing field in a sum for 0.

    >>> [count_of(text) for text in ("7", "7 +  - 1", '{"a": 1, "b": {"c": 2}}', "", " - 1", "one")]
    [7, 6, 3, None, None, None]
    """
    if text.startswith("{"):
        return sum(map(int, _MEMBER_COUNT.findall(text)))
    if not text or not _SUM.fullmatch(text):
        return None
    total = sum(int(f"{sign}{digits}") for sign, digits in _TERM.findall(text))
    return total if total >= 0 else None


class Deduplicator:
    """Recognises repeats of an alert within ``window_s`` of its last report. Memory is bounded."""

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._reported_s: OrderedDict[Hashable, float] = OrderedDict()

    def admit(self, alert: Hashable, now_s: float) -> bool:
        """Return whether to report an alert.

        >>> recent = Deduplicator(5)
        >>> [recent.admit("alert", now_s) for now_s in (0, 4, 5)]
        [True, False, True]
        """
        if alert in self._reported_s and now_s - self._reported_s[alert] < self._window_s:
            return False
        self._reported_s[alert] = now_s
        self._reported_s.move_to_end(alert)
        if len(self._reported_s) > RECENT_ALERTS_MAX:
            self._reported_s.popitem(last=False)
        return True


def _json_object(line: str) -> dict[str, Any] | None:
    try:
        return dict(json.loads(line)) if line.startswith("{") else None
    except (ValueError, RecursionError):
        return None


def _alert(rule: OutputRule, values: Mapping[str, Any]) -> tuple[Alert, bool]:
    texts = dict.fromkeys(_OPTIONAL, "")
    for name, template in rule.alert.items():
        text, table = render_text(template, values), rule.translate.get(name, {})
        texts[name] = table.get(text, table.get("*", text))
    if texts["rule"]:
        texts["severity"] = stated_severity(texts["rule"]) or texts["severity"]
    alert = Alert(
        (texts["signature"] or f"rule {texts['rule_id']}")[:SIGNATURE_LENGTH_MAX],
        *_flow(texts),
        _severity(texts["severity"]),
        texts["rule_id"][:NAME_LENGTH_MAX],
    )
    return alert, flag_or_text(texts["is_blocked"]) is True


def _released(rule: OutputRule, values: Mapping[str, Any], alert: Alert | None) -> bytes:
    """Return the flow key that a line releases: by ``release``, or as the alert of a Suricata rule with ``bypass``."""
    if rule.release:
        key, has_ports = _flow(
            {name: render_text(template, values) for name, template in rule.release.items()}
        )
        return key if has_ports else b""
    is_bypassed = alert and alert.has_ports and has_bypass(render_text(rule.alert.get("rule", ""), values))
    return alert.key if alert and is_bypassed else b""


def _flow(texts: Mapping[str, str]) -> tuple[bytes, bool]:
    """Return a flow key, and whether it has ports."""
    src, dst = (ip_address(texts[name].strip("[]")) for name in ("src", "dst"))
    if src.version != dst.version:
        raise ValueError("addresses of different IP versions")
    name = texts["proto"].lower()
    proto = int(name) if name.isdecimal() else PROTOCOLS.get(name, _UNKNOWN_PROTOCOL)
    if proto == ICMP and src.version == 6:
        proto = ICMPV6
    has_ports = bool(texts["src_port"] and texts["dst_port"]) and proto not in (ICMP, ICMPV6)
    ports = (int(texts["src_port"]), int(texts["dst_port"])) if has_ports else (0, 0)
    return src.packed + dst.packed + struct.pack("!HHB", *ports, proto), has_ports


def _severity(text: str) -> str:
    try:
        return parse_severity("", text)
    except InvalidInputError:
        return "medium"
