"""Makes a gateway the router of its site, in one step: uplinks, Internet access, QoS and a first network."""

from collections.abc import Iterable, Mapping
from typing import Any

from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.services import wan_settings_save
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.lan.portal.services import lan_save
from apps.wan.uplinks.portal.models import Uplink
from apps.wan.uplinks.portal.services import uplink_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.inventory.bulk import bulk_changes
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import Actor


def office_set_up(
    *,
    gateway: Device,
    uplinks: Iterable[Mapping[str, Any]],
    lan: Mapping[str, Any] | None,
    settings: Mapping[str, Any],
    actor: Actor,
) -> None:
    """Add some uplinks and a network, each given by its fields, and change the WAN settings.

    Raises:
        InvalidInputError: names ``uplinks``, or a field of the network or the settings; nothing is kept.
    """
    with journal(actor), bulk_changes():
        for fields in uplinks:
            try:
                uplink_save(uplink=Uplink(), fields={**fields, "gateway": gateway}, actor=actor)
            except InvalidInputError as error:
                raise InvalidInputError("uplinks", f"{fields['interface']}: {error.limit}") from error
        if lan:
            lan_save(row=LanNetwork(gateway=gateway), fields={"name": "lan", **lan}, actor=actor)
        if stored := WanSettings.objects.filter(gateway=gateway).first():
            wan_settings_save(settings=stored, fields=settings, actor=actor)
