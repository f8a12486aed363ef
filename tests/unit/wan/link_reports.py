"""Reports of links as gateways send them, and the alarms and desired states that follow."""

from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import LinkLatest, LinkState, WanLink
from apps.wan.tasks import reconcile
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.models import Device


def _say(state: str, *links: str, direction: str = "") -> None:
    """Let both gateways say something of links; none: of all."""
    rows = WanLink.objects.filter(link__name__in=links) if links else WanLink.objects.all()
    for row in rows.select_related("pair"):
        for device in (row.pair.gateway_a_id, row.pair.gateway_b_id):
            values = {"state": state, "direction": direction, "since": timezone.now()}
            LinkState.objects.update_or_create(wan_link=row, device_id=device, defaults=values)


def _measure(rx_bps: float) -> None:
    for row in WanLink.objects.all():
        LinkLatest.objects.update_or_create(wan_link=row, defaults={"at": timezone.now(), "rx_bps": rx_bps})


def _lasting() -> dict[str, str]:
    """Compare, and return what lasts: kind -> subject."""
    reconcile()
    return dict(Alarm.objects.filter(lasts=True).values_list("kind", "subject"))


def _agent_connects(name: str, *, is_new_boot: bool) -> None:
    device = Device.objects.get(name=name)
    told = {"at_s": timezone.now().timestamp(), "severity": "info", "subject": name, "device_id": device.pk}
    event_publish(type="inventory.device_online", data={"is_new_boot": is_new_boot}, **told)


def spec(gateway="gw-a"):
    return parse_gateway_spec(gateway_spec(Device.objects.get(name=gateway)))[0].spec
