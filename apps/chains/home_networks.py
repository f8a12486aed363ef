"""Adds the site's own prefixes to Suricata's ``home_net`` in a server's spec, so that it follows a renumbering."""

from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_interface, ip_network
from typing import Any, Final

from django.db.models import Q

from apps.chains.coverage import coverage_of, mode_of
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.programs.rule_text import IPV6_INTERNET
from apps.chains.mapping import planned_chain
from apps.chains.models import AttachmentMode, AttachmentPoint, Deployment, NfType
from nfvportal.portal.inventory.models import Device, Interface, Link, LinkKind
from nfvportal.portal.inventory.site_networks import home_prefixes

# Suricata copies the list into each of its rules.
PREFIXES_MAX: Final = 100
# RFC 6598. It is not routed on the Internet, but providers use it, so it is home only if the LAN's range is unknown.
_SHARED_SPACE: Final = "100.64.0.0/10"
# By IP version. A shorter prefix stands for a default route.
_LENGTH_MIN: Final = {4: 8, 6: 16}


def home_net_schemas() -> dict[str, tuple[str, Mapping[str, Any]]]:
    """Return slug -> implementation and the schema of ``home_net``, for Suricata and manifests that extend it."""
    schemas = {}
    for row in NfType.objects.filter(declaration__contains='"home_net"'):
        properties = (row.declared.get("parameters") or {}).get("properties", {})
        if properties.get("home_net", {}).get("type") == "array":
            schemas[row.slug] = row.implementation, properties["home_net"]
    return schemas


class HomeNetworks:
    """Reads the prefixes behind each classifier at most once."""

    def __init__(self) -> None:
        self._prefixes: dict[int, list[str]] = {}

    def of(self, deployment: Deployment, implementation: str, params: Mapping[str, Any]) -> dict[str, Any]:
        """Return an NF's parameters as its server gets them. A list that a user has narrowed stays as it is."""
        schema = self._schemas.get(implementation, {})
        default = schema.get("default", [])
        listed = params.get("home_net", default)
        if not default or not set(default) <= set(listed):
            return dict(params)
        classifier_id = deployment.device_ids[CLASSIFIER]
        if classifier_id not in self._prefixes:
            self._prefixes[classifier_id] = list(_prefixes_behind(classifier_id))
        count_max = min(schema.get("maxItems", PREFIXES_MAX), PREFIXES_MAX)
        return {**params, "home_net": summarised([*listed, *self._prefixes[classifier_id]], count_max)}

    @cached_property
    def _schemas(self) -> dict[str, Mapping[str, Any]]:
        return dict(home_net_schemas().values())


def summarised(prefixes: Iterable[str], count_max: int) -> list[str]:
    """Return at most ``count_max`` prefixes that cover these. ``IPV6_INTERNET`` does not absorb those within it.

    >>> summarised(["10.0.0.0/8", "10.1.0.0/24", "2001:db8::/64", "2001:db8:2::/64"], 3)
    ['10.0.0.0/8', '2001:db8::/64', '2001:db8:2::/64']
    >>> summarised(["192.0.2.0/26", "192.0.2.128/26", "2001:db8::/64", "2001:db8:2::/64"], 2)
    ['192.0.2.0/24', '2000::/3']
    """
    internet = IPv6Network(IPV6_INTERNET)
    networks = {ip_network(prefix) for prefix in prefixes}
    ipv4 = list(collapse_addresses(one for one in networks if isinstance(one, IPv4Network)))
    ipv6 = list(collapse_addresses(one for one in networks - {internet} if isinstance(one, IPv6Network)))
    if internet in networks:
        ipv6.append(internet)
    if len(ipv4) + len(ipv6) > count_max and any(one.subnet_of(internet) for one in ipv6):
        ipv6 = [*(one for one in ipv6 if not one.subnet_of(internet)), internet]
    while len(ipv4) > max(count_max - len(ipv6), 1):
        longest = max(one.prefixlen for one in ipv4)
        ipv4 = list(collapse_addresses(one.supernet() if one.prefixlen == longest else one for one in ipv4))
    return [str(one) for one in (*ipv4, *ipv6)]


def _prefixes_behind(classifier_id: int) -> Iterator[str]:
    machine = Device.objects.filter(pk=classifier_id).select_related("standby_for").first()
    if machine is None:
        return
    classifier = machine.standby_for or machine
    point = AttachmentPoint.objects.filter(device=classifier).first() or AttachmentPoint(device=classifier)
    known = [*home_prefixes(classifier.site_id), *point.server_prefixes, *_nat_addresses(classifier)]
    if mode_of(point) == AttachmentMode.ROUTED:
        names = coverage_of(point).interfaces
        machines = Q(device=classifier) | Q(device__standby_for=classifier)
        interfaces = list(Interface.objects.filter(machines, name__in=names))
        known += [address for row in interfaces for address in _addresses(row)]
        is_complete = set(names) <= {row.name for row in interfaces}
    else:
        known += [*_site_addresses(classifier.site_id), _SHARED_SPACE]
        is_complete = False
    networks = [ip_network(prefix, strict=False) for prefix in known]
    yield from (str(one) for one in networks if one.prefixlen >= _LENGTH_MIN[one.version])
    if not is_complete:  # another router may delegate any prefix to the LAN
        yield IPV6_INTERNET


def _nat_addresses(classifier: Device) -> Iterator[str]:
    """Yield the public addresses of the NATs in all chains there, since a packet can pass several chains."""
    slugs = set(NfType.objects.filter(implementation="nat").values_list("slug", flat=True))
    rows = Deployment.objects.filter(is_installed=True, device_ids__classifier=classifier.pk)
    for row in rows.select_related("plan"):
        yield from (str(nf.params["public"]) for nf in planned_chain(row.plan).nfs if nf.type in slugs)


def _site_addresses(site_id: int) -> Iterator[str]:
    """Yield the networks of a site's interfaces. Of an uplink, only its own address is the site's."""
    interfaces = list(Interface.objects.filter(device__site=site_id))
    links = Link.objects.filter(Q(a__in=interfaces) | Q(b__in=interfaces), kind=LinkKind.WAN)
    uplinks = {pk for ends in links.values_list("a", "b") for pk in ends}
    for row in interfaces:
        is_uplink = row.pk in uplinks or bool(row.router)
        yield from (str(ip_interface(address).ip) if is_uplink else address for address in _addresses(row))


def _addresses(interface: Interface) -> list[str]:
    """Those that only the agent reports include a delegated prefix."""
    return [*interface.addresses, *interface.reported_addresses]
