"""Checks that each port forward of a gateway has its public ports to itself."""

from collections.abc import Iterator
from itertools import product
from typing import Final, Literal, NamedTuple

from django.db.models import Q

from apps.wan.formats.lan_spec import HEADQUARTERS, MAX_FORWARDS, PROTOCOLS, PROVIDERS
from apps.wan.internet.engine.policy import parse_inbound
from apps.wan.internet.portal.models import WanSettings
from apps.wan.lan.portal.models import LanSettings, PortForward
from apps.wan.pairs.portal.models import CARRIES_INTERNET, SitePair
from apps.wan.qos.engine.traffic_classes import ranges_of
from apps.wan.remote.portal.models import RemoteAccess
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.services import ports_text
from nfvportal.portal.inventory.models import TUNNEL_PORTS, Device
from nfvportal.portal.lists.groups import groups_named

SSH: Final = range(22, 23)
_BOTH: Final[tuple[Literal["tcp", "udp"], ...]] = ("tcp", "udp")
DHCP: Final = range(67, 69)


class _Use(NamedTuple):
    protocol: str
    ports: range
    purpose: str
    forward: PortForward | None = None

    def meets(self, forward: PortForward) -> bool:
        """Whether it shares an address with a forward."""
        own = self.forward or PortForward()
        is_apart = bool(own.uplink and forward.uplink) and own.uplink != forward.uplink
        return own.public_address == forward.public_address and not is_apart


def forwards_check(gateway: Device, changed: PortForward | None = None) -> None:
    """Check the forward that has just been saved or, after a change of a site pair, all of its branch.

    Raises:
        InvalidInputError: names the field of ``changed``, or else the forward.
    """
    for forward in [changed] if changed else gateway.port_forwards.all():
        try:
            for owner in _owners(forward):
                _ports_check(forward, owner)
        except InvalidInputError as error:
            if changed:
                raise
            raise InvalidInputError("", f"port forward {forward}: {error.limit}") from error


def _owners(forward: PortForward) -> list[Device]:
    """Return the gateways on whose uplinks a forward is."""
    gateway = forward.gateway
    pairs = list(gateway.pairs_a.select_related("gateway_b", "settings"))
    if pairs and not any(pair.branch.is_managed for pair in pairs):
        raise InvalidInputError(
            "via",
            "needs managed Internet access at this site, which returns the replies; set it on the WAN tab",
        )
    if forward.via == PROVIDERS:
        if pairs and not gateway.uplinks.exists():
            raise InvalidInputError("via", "this site has no Internet uplink; select the headquarters")
        return [gateway]
    if not pairs:
        raise InvalidInputError("via", "this site has no headquarters; select its providers")
    return [pair.gateway_b for pair in pairs if pair.branch.is_managed]


def _ports_check(forward: PortForward, owner: Device) -> None:
    uses = [use for use in _uses(owner) if use.forward != forward]
    ranges = forward.port_ranges(groups_named(forward.references))
    if len({(use.forward, use.ports) for use in uses if use.forward}) + len(ranges) > MAX_FORWARDS // 2:
        raise InvalidInputError(
            "", f"{owner} can have at most {MAX_FORWARDS // 2:,} port forwards on its uplinks"
        )
    for use, (protocol, ports) in product((each for each in uses if each.meets(forward)), ranges):
        if use.protocol in PROTOCOLS[protocol] and use.ports[0] <= ports[-1] and ports[0] <= use.ports[-1]:
            taken = f"{use.protocol.upper()} {ports_text(use.ports[0], use.ports[-1])}"
            raise InvalidInputError("ports", f"{owner} needs {taken} for {use.purpose}")


def _uses(owner: Device) -> Iterator[_Use]:
    """Yield what uses ports on a gateway's uplinks."""
    yield _Use("udp", DHCP, "DHCP")
    if probe_ports := set(owner.pairs_b.values_list("probe_port", flat=True)):
        yield from (_Use("tcp", SSH, "SSH"), _Use("udp", TUNNEL_PORTS, "tunnels"))
        yield from (_Use("udp", range(port, port + 1), "probes") for port in probe_ports)
    for port in RemoteAccess.objects.filter(gateway=owner).values_list("port", flat=True):
        yield _Use("udp", range(port, port + 2), "remote access")
    pairs = list(owner.pairs_a.prefetch_related("links__link"))
    settings = WanSettings.objects.filter(gateway=owner).first() or WanSettings()
    if settings.internet_allows_ssh:
        yield _Use("tcp", SSH, "SSH; disable SSH from providers, or select another port")
    own = LanSettings.objects.filter(gateway=owner).values_list("inbound_exceptions", flat=True)
    for exceptions in (*own, settings.internet_inbound):
        inbound = parse_inbound("inbound_exceptions", exceptions)
        for protocol in _BOTH:
            yield from (
                _Use(protocol, range(first, last + 1), "an inbound exception")
                for first, last in ranges_of(inbound, protocol)
            )
    for pair in pairs:
        ports = (row.link.tunnel_port for row in pair.links.all() if row.link.is_trusted)
        yield from (_Use("udp", range(port, port + 1), "a tunnel") for port in ports if port)
    branches = SitePair.objects.filter(CARRIES_INTERNET, gateway_b=owner).values("gateway_a")
    rows = PortForward.objects.filter(
        Q(gateway=owner, via=PROVIDERS) | Q(gateway__in=branches, via=HEADQUARTERS)
    )
    forwards = list(rows.select_related("gateway__site"))
    groups = groups_named({each for row in forwards for each in row.references})
    for row in forwards:
        purpose = f"port forward {row} of {row.gateway.site.name}"
        for carried, published in row.port_ranges(groups):
            yield from (_Use(each, published, purpose, row) for each in PROTOCOLS[carried])
