"""Keeps rules from naming an IPv6 address that a provider has delegated: they would miss its next prefix."""

from collections.abc import Iterable
from ipaddress import IPv6Address, IPv6Network

from apps.wan.formats.lan_ipv6 import changing_among, subnet_of
from apps.wan.lan.portal.models import DhcpReservation, LanNetwork, LanReport
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.common.errors import InvalidInputError


def delegations_in(report: LanReport) -> list[str]:
    """Return the prefixes that a gateway has from its providers."""
    return [each["prefix"] for each in report.services.get("delegations", {}).values() if each.get("prefix")]


def undelegated_check(field: str, named: list[str], gateway_ids: Iterable[int], advice: str = "") -> None:
    """Raise ``InvalidInputError`` if one of some gateways has any of some IPv6 prefixes from a provider.

    Args:
        advice: what to do instead. The default is the form in which a rule follows the prefix.
    """
    reports = LanReport.objects.filter(gateway__in=gateway_ids, services__has_key="delegations")
    for report in reports.only("services") if named else ():
        delegations = delegations_in(report)
        if not changing_among(named, delegations, ()):
            continue
        networks = list(LanNetwork.objects.filter(gateway=report.pk))
        if prefix := changing_among(named, delegations, [each for row in networks for each in row.prefixes]):
            reason = f"{prefix.removesuffix('/128')} is in a prefix that the provider of {report.gateway} can change"
            raise InvalidInputError(
                field, f"{reason}; {advice or lasting_form(prefix, delegations, networks)}"
            )


def lasting_form(prefix: str, delegations: list[str], networks: Iterable[LanNetwork]) -> str:
    """Return how a rule names the same hosts in every delegated prefix."""
    for row in networks:
        subnets = filter(None, (subnet_of(each, row.ipv6_subnet) for each in delegations))
        if not containing(prefix, subnets):
            continue
        if prefix.endswith("/64"):
            return f"write network:{row.name} or {row.prefixes[0]}"
        suffix = str(IPv6Address(int(IPv6Network(prefix).network_address) % 2**64))
        if not prefix.endswith("/128") or suffix == "::1":
            return (
                "write gateway"
                if suffix == "::1"
                else "give the hosts reservations, and write their IPv4 addresses"
            )
        reserved = DhcpReservation.objects.filter(gateway=row.gateway_id, ipv6_suffix=suffix)
        if host := next((each for each in reserved if containing(each.address, row.prefixes)), None):
            return f"write {host.address}, whose reservation follows the prefix"
        return f"give the host a reservation with the IPv6 suffix {suffix}, and write its IPv4 address"
    return "write network:NAME or zone:NAME"
