"""Asks gateways which of their open connections a change of the LAN or of Internet access would end."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from django.db.models import Q

from apps.wan.formats.lan_spec import EndedConnections
from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.gateway.portal.specs import gateway_specs
from apps.wan.internet.engine.policy import OFF
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.specs import gateway_access
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.zones.portal.groups import group_uses
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import ADDRESSES, PORTS
from nfvportal.common.inputs.records import record, write_record
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.models import Device, DeviceStatus

MAX_ASKED: Final = 25
_OF_GATEWAYS: Final = (
    "wan.networks",
    "wan.port_forwards",
    "wan.public_addresses",
    "wan.static_routes",
    "wan.lan_settings",
)
_OF_IPV6_HOSTS: Final = ("ipv6_suffix", "ipv6_open_ports")


def ended_connections(records: Sequence[ChangeRecord]) -> list[Callable[[], SitePanel]]:
    """Compute the changed specs; see ``Section.effects``."""
    names = [each.key[0] for each in records if each.section in _OF_GATEWAYS]
    reservations = (each for each in records if each.section == "wan.dhcp_reservations")
    names += (each.key[0] for each in reservations if any(map(each.before.get, _OF_IPV6_HOSTS)))
    policies = [each.object_id for each in records if each.section == "wan.zone_policies"]
    changed = {
        section: [each.object_id for each in records if (each.section, each.action) == (section, "update")]
        for section in ("wan.site_pairs", "wan.wan_settings")
    }
    settings = WanSettings.objects.filter(
        Q(pk__in=changed["wan.wan_settings"]) | Q(pairs__in=changed["wan.site_pairs"])
    )
    accesses = {
        row.gateway_id: gateway_access(row, row.pairs.all()) for row in settings.prefetch_related("pairs")
    }
    exits = {pk: write_record(access.policy or InternetPolicy(OFF)) for pk, access in accesses.items()}
    groups = {
        f"{kind}:{each.key[0]}"
        for each in records
        if each.section == "rule_groups"
        for kind in (ADDRESSES, PORTS)
    }
    users = [
        pk
        for use in (group_uses() if groups else ())
        if groups.intersection(use.references)
        for pk in use.device_ids
    ]
    rows = Device.objects.filter(
        Q(name__in=names)
        | Q(pk__in=[*exits, *users], stands_by=None)
        | Q(lan_settings__zone_policy__in=policies)
    )
    gateways = sorted(rows, key=lambda each: each.status != DeviceStatus.ONLINE)
    asked = gateways[:MAX_ASKED]
    lans = {
        each.pk: (spec or {}).get("lan", {}) for each, spec in zip(asked, gateway_specs(asked), strict=True)
    }
    return [partial(_panel, lans, exits, len(gateways) - len(asked))] if asked else []


def _panel(
    lans: Mapping[int, Mapping[str, Any]], exits: Mapping[int, Mapping[str, Any]], skipped_count: int
) -> SitePanel:
    questions, rows, unknown = {}, [], []
    for gateway in Device.objects.filter(pk__in=lans):
        lan = {name: value for name, value in lans[gateway.pk].items() if name != "leases"}
        lan["reservations"] = [each for each in lan.get("reservations", ()) if "ipv6_suffix" in each]
        lan["filters"] = [{"allowed": dict.fromkeys(each["allowed"], ())} for each in lan.get("filters", ())]
        active = gateway.standby.at_work if hasattr(gateway, "standby") else gateway
        questions[gateway] = Question(
            active,
            wire.PREVIEW_CHANGE,
            {"role": "wan.gateway", "spec": {"lan": lan, "internet": exits.get(gateway.pk)}},
        )
    for gateway, question in questions.items():
        try:
            answer = record(EndedConnections)(f"the answer of {gateway}", question.answer())
        except (NoAnswerError, InvalidInputError) as error:
            unknown.append(str(error))
            continue
        if answer.is_partial:
            unknown.append(f"{gateway} has more connections than it can list.")
        if answer.lacks_list:
            unknown.append(f"{gateway} does not have the block list yet, so its matches are not listed.")
        names = {each["address"]: each["name"] for each in LanStatus(gateway).leases()}
        for each in answer.ended:
            ends = (f"{names[one]} ({one})" if names.get(one) else one for one in (each.client, each.server))
            rows.append(list(map(Cell, (gateway.name, *ends, each.service, str(each.count)))))
    if skipped_count:
        unknown.insert(0, f"{skipped_count:,} more gateways were not asked.")
    more = f" And {len(unknown) - 3} more." if len(unknown) > 3 else ""
    return SitePanel(
        "Open connections that would end",
        ("Gateway", "Client", "Server", "Service", "Connections"),
        rows,
        empty="" if unknown else "None.",
        warning=f"Unknown: {' '.join(unknown[:3])}{more}" if unknown else "",
    )
