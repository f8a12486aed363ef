"""Remote access in the specs of gateways."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, collapse_addresses

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.remote_spec import REMOTE_INTERFACE, Listener, RemotePeer
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.remote.portal.models import PeopleGroup, RemoteAccess, RemoteDevice
from apps.wan.remote.portal.selectors import entitled_devices
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import ISOLATED, PEOPLE, Endpoint, rules_of
from nfvportal.common.inputs.groups import ADDRESSES, prefixes_in
from nfvportal.portal.accounts.sealing import can_unseal, unseal
from nfvportal.portal.accounts.users import sso_groups
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.lists.groups import groups_named


class RemoteSpecs:
    """Of some gateways: one query, and a few more for each that has remote access."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        self._rows = {row.gateway_id: row for row in RemoteAccess.objects.filter(gateway__in=gateway_ids)}

    def extended(self, spec: GatewaySettings, gateway_id: int, device: Device) -> GatewaySettings:
        """Return a site's spec with this part, for its gateway or that one's standby."""
        networks = [each.prefixes[0] for each in spec.lan.networks if each.device == REMOTE_INTERFACE]
        if not (networks and (access := self._rows.get(gateway_id))):
            return spec
        rows = entitled_devices().filter(access=access).select_related("owner")
        devices = [each for each in rows if containing(each.address, networks)]
        for each in devices:
            each.access = access
        named = {
            end for rule in spec.lan.rules for end in (rule.source, rule.destination) if end.kind in PEOPLE
        }
        lan = replace(spec.lan, people=dict(_people(sorted(named), devices)) or None)
        return replace(
            spec, listeners=tuple(_listeners(access, devices, round(device.clock_offset_s))), lan=lan
        )


def _listeners(access: RemoteAccess, devices: Sequence[RemoteDevice], offset_s: int) -> Iterator[Listener]:
    """The former key ends with its last device. A key that cannot be decrypted must not hold up the other changes."""
    for number, sealed in access.sealed_keys.items():
        peers = tuple(
            RemotePeer(each.public_key, each.address, int(each.expires_at.timestamp()) - offset_s)
            for each in devices
            if each.key_number == number
        )
        if (peers or number == access.key_number) and can_unseal(sealed):
            yield Listener(number % 2, access.port_of(number), unseal(sealed), peers)


def _people(
    named: Sequence[Endpoint], devices: Sequence[RemoteDevice]
) -> Iterator[tuple[str, tuple[str, ...]]]:
    owners = {each.owner_id: each.owner.get_username().lower() for each in devices}
    members = _members([each.value for each in named if each.kind == "group"], owners.keys())
    for endpoint in named:
        own = (
            members[endpoint.value]
            if endpoint.kind == "group"
            else {pk for pk in owners if owners[pk] == endpoint.value}
        )
        yield str(endpoint), _prefixes(each.address for each in devices if each.owner_id in own)


def _members(names: Collection[str], user_ids: Collection[int]) -> defaultdict[str, set[int]]:
    """Return the members of some groups. Of those by single sign-on, only these users."""
    found = defaultdict[str, set[int]](set)
    rows = list(
        PeopleGroup.objects.filter(name__in=names).order_by().values_list("name", "members", "sso_group")
    )
    for name, pk, _ in rows:
        found[name].add(pk)
    if by_claim := {name: claim for name, _, claim in rows if claim}:
        for pk, claims in sso_groups(user_ids).items():
            for name in (each for each, claim in by_claim.items() if claim in claims):
                found[name].add(pk)
    return found


def _prefixes(addresses: Iterable[str]) -> tuple[str, ...]:
    return tuple(map(str, collapse_addresses(map(IPv4Network, addresses))))


def has_allowing_rule(device: RemoteDevice) -> bool:
    """Whether a rule of its site allows it anything."""
    policy = LanStatus(device.access.gateway).settings.zone_policy
    sources = {each.source for each in rules_of(policy.rules if policy else ()) if each.action == "allow"}
    general = {Endpoint("any"), Endpoint("zone", ISOLATED), Endpoint("network", device.access.network.name)}
    general.add(Endpoint("site", device.access.gateway.site.name))
    groups = groups_named({str(each) for each in sources if each.kind == ADDRESSES})
    prefixes = [own for each in sources for own in prefixes_in(each.members(groups))]
    prefixes += [
        own
        for _, each in _people([each for each in sources if each.kind in PEOPLE], [device])
        for own in each
    ]
    return bool(sources & general or containing(device.address, prefixes))
