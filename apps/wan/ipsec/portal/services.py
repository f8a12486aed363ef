"""Changes to IPsec peers."""

from collections.abc import Mapping
from typing import Any, Final

from apps.wan.ipsec.portal.checks import peer_clean, secrets_check
from apps.wan.ipsec.portal.models import SECRETS, TUNNEL_STEMS, IpsecPeer
from apps.wan.ipsec.portal.reports import alarm_key, alarm_update
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import routing_lock, with_peers_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported

FIELDS: Final = (
    *("name", "prefixes", "local_prefixes"),
    *("address", "remote_id", "uplink", "inside_address"),
    *("second_address", "second_remote_id", "second_uplink", "second_inside_address"),
    *("authentication", "local_id", "certificate", "ca_certificate"),
    *("remote_as", "local_as", "has_narrow_selectors", "ike_proposals", "esp_proposals"),
)
_SEALED: Final = tuple(f"{name}_sealed" for name in SECRETS)


@recorded("peer")
def peer_save(peer: IpsecPeer, fields: Mapping[str, Any], actor: Actor) -> IpsecPeer:
    """Create or change a peer. A secret that the fields omit stays for as long as the peer uses it.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(peer):
        routing_lock()
        before = _edited(peer) if peer.pk else None
        for name in ("gateway", "name") if before else ():
            if fields.get(name, getattr(peer, name)) != getattr(peer, name):
                raise InvalidInputError(name, "cannot be changed, because zone rules name the peer")
        for name in fields.keys() - SECRETS:
            setattr(peer, name, _normalised(fields[name]))
        gateway_check(peer.gateway)
        peer_clean(peer)
        fields_clean(peer)
        has_new_secret = _secrets_assign(peer, fields, before)
        secrets_check(peer)
        peer.save(update_fields=[*FIELDS, *_SEALED] if before else None)
        if has_new_secret or _edited(peer) != before:
            defer(with_peers_mark, [peer.gateway_id])
    return peer


@recorded("peer")
def peer_delete(peer: IpsecPeer, actor: Actor) -> None:
    """Delete a peer. Its prefixes are then routed like any others."""
    routing_lock()
    alarms_clear_where(about=alarm_key(peer))
    peer.delete()
    defer(with_peers_mark, [peer.gateway_id])


def peer_secrets_remove(*, gateway: Device) -> None:
    """Forget the secrets of a gateway's peers. Their prefixes stay unreachable until they get new ones."""
    gateway.ipsec_peers.update(reports={}, **dict.fromkeys(_SEALED, ""))
    for peer in gateway.ipsec_peers.all():
        alarm_update(peer)
    with_peers_mark([gateway.pk])


def _normalised(value: Any) -> Any:
    """Browsers end the lines of a PEM text differently."""
    return value.replace("\r\n", "\n").strip() if isinstance(value, str) else value


def _secrets_assign(peer: IpsecPeer, fields: Mapping[str, Any], before: Mapping[str, Any] | None) -> bool:
    """Return whether one has changed."""
    needed, is_changed = peer.needed_secrets, False
    for stem in TUNNEL_STEMS if before else ():
        is_moved = before and before[f"{stem}address"] != getattr(peer, f"{stem}address")
        # Another machine could guess the key offline, from the proof that the gateway sends.
        if is_moved and f"{stem}key" in needed and f"{stem}key" not in fields and peer.secret(f"{stem}key"):
            raise InvalidInputError(f"{stem}key", "must be given again when the address changes")
    for name in SECRETS:
        stored = peer.secret(name)
        value = _normalised(fields.get(name, stored))
        if name not in needed:
            if value and value != stored:
                raise InvalidInputError(name, "is not used with this authentication, or without its tunnel")
            value = ""
        if value != stored:
            setattr(peer, f"{name}_sealed", seal(value) if value else "")
            is_changed = True
    return is_changed


def _edited(peer: IpsecPeer) -> dict[str, Any]:
    return {name: getattr(peer, name) for name in FIELDS}
