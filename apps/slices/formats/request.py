"""A slice request: its fields, templates and validation. Whatever no device would enforce is rejected."""

import re
from collections.abc import Mapping
from ipaddress import ip_network
from typing import Any, Final

from apps.slices.engine.admission import JITTER_FACTORS, MIN_RATE_BPS
from apps.slices.formats.window import window_parse
from nfvportal.common.checks import fields_of, object_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import per_port_range
from nfvportal.common.inputs.values import parse_choice, parse_port_ranges, parse_rate, parse_whole
from nfvportal.plugins.schema import Field, checked_fields
from nfvportal.plugins.typed_input import typed_fields

Json = dict[str, Any]
_MAX_MATCHES: Final = 16
MAX_RATE_BPS: Final = 400 * 10**9
_IMPLAUSIBLE_LOSS_RATIO: Final = 0.5
_TEMPLATE_FIELDS: Final = (
    *("guaranteed_bps", "max_bps", "latency_ms", "latency_percentile"),
    *("loss_ratio", "priority", "packet_bytes"),
)
TEMPLATES: Final[dict[str, Json]] = {
    name: dict(zip(_TEMPLATE_FIELDS, values, strict=True))
    for name, values in {
        "broadband": (20_000_000, None, 150, 95, 0.02, 100, 1200),
        "low-latency": (1_000_000, None, 30, 99, 0.01, 800, 200),
        "small-devices": (500_000, 2_000_000, 500, 95, 0.05, 50, 128),
    }.items()
}
_FUNCTION: Final = {
    "type": Field("string"),
    "name": Field("string", is_optional=True),
    "params": Field("object", is_optional=True),
    "is_mptcp_aware": Field("boolean", is_optional=True),
}
FIELDS: Final = {
    "name": Field("string", "Lower-case letters, digits and hyphens.", max_length=50),
    "title": Field("string", "Free text.", default="", max_length=100),
    "template": Field("string", f"Defaults for omitted fields: {', '.join(TEMPLATES)}.", default=""),
    "source": Field("string", "The site of the clients."),
    "destination": Field("string", "The site of the servers."),
    "matches": Field(
        "object",
        "The traffic, by protocol, source_prefix, destination_prefix, source_ports, destination_ports and dscp.",
        default=[{}],
        is_list=True,
        max_items=_MAX_MATCHES,
    ),
    "functions": Field(
        "object",
        "The NFs in order: type, name, params and is_mptcp_aware.",
        default=[],
        is_list=True,
        max_items=8,
        fields=_FUNCTION,
    ),
    "skips_site_chain": Field(
        "boolean",
        "Whether the functions replace the site's chain, instead of running after it.",
        default=False,
    ),
    "guaranteed_bps": Field("integer", "Guaranteed rate."),
    "reverse_guaranteed_bps": Field(
        "integer", "Guaranteed rate to the source, if it differs.", is_optional=True
    ),
    "max_bps": Field("integer", "Cap in each direction.", is_optional=True),
    "packet_bytes": Field(
        "integer", "Mean packet size, to size the chain.", default=724, minimum=64, maximum=9216
    ),
    "latency_ms": Field("number", "Round-trip objective.", is_optional=True, minimum=0.1, maximum=60_000),
    "latency_percentile": Field("integer", "The percentile of that objective: 50, 95 or 99.", default=99),
    "loss_ratio": Field("number", "Round-trip loss objective.", is_optional=True, minimum=0, maximum=1),
    "requires_encryption": Field("boolean", "Whether only encrypted links may be used.", default=False),
    "priority": Field("integer", "Lower numbers degrade first.", default=100, minimum=0, maximum=1000),
    "window": Field(
        "object", "When it applies: starts_at, ends_at, days, start_time, end_time and time_zone.", default={}
    ),
}
FIXED: Final = ("name", "source", "destination")
PREFIXES: Final = ("source_prefix", "destination_prefix")
_PORTS: Final = ("source_ports", "destination_ports")


def request_parse(value: object, stored: Mapping[str, Any]) -> Json:
    """Return a complete request. Omitted fields come from a newly chosen template, or else from ``stored``.

    Raises:
        InvalidInputError: names the field.
    """
    given = typed_fields(FIELDS, object_of("", value))
    for name in given:
        if name not in FIELDS:
            raise InvalidInputError(
                str(name)[:64], f"is not enforced; a slice has the fields {', '.join(FIELDS)}"
            )
        if name.endswith("_bps") and given[name] is not None:
            given[name] = parse_rate(name, given[name], MIN_RATE_BPS, MAX_RATE_BPS)
        if name in FIXED and stored and given[name] != stored[name]:
            raise InvalidInputError(name, "cannot be changed; create another slice")
    if given.get("template"):
        given["template"] = parse_choice("template", given["template"], TEMPLATES)
        if given["template"] != stored.get("template"):
            given = TEMPLATES[given["template"]] | given
    if isinstance(loss := given.get("loss_ratio"), int | float) and 1 < loss <= 100:
        raise InvalidInputError("loss_ratio", f"must be from 0 to 1; for a percentage, write {loss:g}%")
    request = checked_fields(FIELDS, {**stored, **given})
    request["matches"] = [
        _match(f"matches[{at}]", each) for at, each in enumerate(request["matches"] or [{}])
    ]
    if len(single_matches(request)) > _MAX_MATCHES:
        raise InvalidInputError(
            "matches", f"must be at most {_MAX_MATCHES}, counting each port or range of a list"
        )
    request["functions"] = [
        {name: each[name] for name in each if each[name] or each[name] is False}
        for each in request["functions"]
    ]
    request["window"] = window_parse(request["window"])
    if not re.fullmatch("[a-z0-9]+(-[a-z0-9]+)*", request["name"]) or request["name"] in ("new", "add"):
        raise InvalidInputError(
            "name", "must be lower-case letters, digits and single hyphens, and not new or add"
        )
    if request["source"] == request["destination"]:
        raise InvalidInputError("destination", "must differ from the source")
    if request["latency_percentile"] not in JITTER_FACTORS:
        raise InvalidInputError("latency_percentile", "must be 50, 95 or 99")
    guaranteed_bps = max(request["guaranteed_bps"], request["reverse_guaranteed_bps"] or 0)
    if request["max_bps"] and request["max_bps"] < guaranteed_bps:
        raise InvalidInputError("max_bps", f"is {request['max_bps']}, which is below the guaranteed rate")
    if request["functions"]:
        _check_chain_match(request["matches"])
    elif request["skips_site_chain"]:
        raise InvalidInputError("skips_site_chain", "applies only to a slice with functions")
    return request


def single_matches(request: Json) -> list[Json]:
    """Return a request's matches, each with at most one port range at either end."""
    return [
        each
        for match in request["matches"]
        for each in per_port_range("matches", match, _PORTS, _MAX_MATCHES)
    ]


def request_warnings(request: Json) -> list[str]:
    """Return what is valid in a complete request, but probably not meant."""
    warnings = [
        "The firewall drops all traffic of this slice: it has no allow rule."
        for function in request["functions"]
        if function["type"] == "firewall" and not _allows_any(function.get("params") or {})
    ]
    if (loss := request["loss_ratio"] or 0) >= _IMPLAUSIBLE_LOSS_RATIO:
        warnings.append(
            f"A loss ratio of {loss:g} allows {100 * loss:g} % packet loss. For {loss:g} %, write {loss:g}%."
        )
    return warnings


def _allows_any(params: Json) -> bool:
    """Whether a firewall's settings allow something. They are not validated yet.

    >>> _allows_any({}), _allows_any({"default": "allow"}), _allows_any({"rules": [{"action": "allow"}]})
    (False, True, True)
    """
    rules = params["rules"] if isinstance(params.get("rules"), list) else []
    return "allow" in [
        params.get("default"),
        *(rule.get("action") for rule in rules if isinstance(rule, dict)),
    ]


def _match(path: str, value: object) -> Json:
    given = fields_of(path, value, optional=("protocol", *PREFIXES, *_PORTS, "dscp"))
    match = {name: each for name, each in given.items() if each not in (None, "")}
    if "protocol" in match:
        match["protocol"] = parse_choice(f"{path}.protocol", match["protocol"], ("tcp", "udp", "icmp"))
    for name, each in match.items():
        field = f"{path}.{name}"
        if name in PREFIXES:
            try:
                match[name] = str(
                    ip_network(text_of(field, each, 50).replace("%", " "))
                )  # without IPv6 zones
            except ValueError:
                raise InvalidInputError(
                    field, "must be an address, or a prefix such as 10.1.0.0/24"
                ) from None
        elif name in _PORTS:
            if match.get("protocol") == "icmp":
                raise InvalidInputError(field, "cannot be combined with icmp")
            match[name] = ",".join(parse_port_ranges(field, each, _MAX_MATCHES))
        elif name == "dscp":
            match[name] = parse_whole(field, each, 0, 63)
    if len({":" in match[name] for name in PREFIXES if name in match}) > 1:
        raise InvalidInputError(path, "must not mix IPv4 and IPv6")
    return match


def _check_chain_match(matches: list[Json]) -> None:
    """The chain's classifier must select the same packets as the gateways."""
    if len(matches) > 1:
        raise InvalidInputError("matches", "must have one entry in a slice with functions")
    for name in ("dscp", "source_ports"):
        if name in matches[0]:
            raise InvalidInputError(f"matches[0].{name}", "cannot be enforced in a slice with functions")
    if "destination_prefix" not in matches[0]:
        raise InvalidInputError("matches[0].destination_prefix", "is required in a slice with functions")
    if "destination_ports" in matches[0] and "protocol" not in matches[0]:
        raise InvalidInputError("matches[0].protocol", "is required with ports in a slice with functions")
