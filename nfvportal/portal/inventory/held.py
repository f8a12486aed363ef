"""Devices whose agent is too old for today's desired states.

Such an agent would ignore the settings that it does not know, including those that protect a site. So its device is
*held*: it keeps its last desired state, and can only be updated or have a role withdrawn.
"""

import re
from collections.abc import Iterable
from typing import Final

from django.db.models import Q

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device

# Raise it only when a spec changes its meaning.
MIN_AGENT: Final = (0, 13)
HELD: Final = "Changes wait until the agent is updated."


def is_held(agent_version: str) -> bool:
    """Whether an agent has reported a version below ``MIN_AGENT``."""
    found = re.match(r"(\d+)\.(\d+)", agent_version)
    return found is not None and (int(found[1]), int(found[2])) < MIN_AGENT


def held_devices(device_ids: Iterable[int] | None = None) -> list[Device]:
    """Return the held ones among some devices and their standbys, or among all devices. One query if there is none."""
    rows = Device.objects.all()
    if device_ids is not None:
        ids = list(device_ids)
        rows = rows.filter(Q(pk__in=ids) | Q(standby_for__in=ids))
    versions = rows.order_by().values_list("agent_version", flat=True).distinct()
    too_old = [version for version in versions if is_held(version)]
    return list(rows.filter(agent_version__in=too_old).only("name", "site_id", "agent_version"))


def held_check(device_ids: Iterable[int]) -> None:
    """Raise ``InvalidInputError`` if one of these devices, or its standby, would not receive a change."""
    if held := held_devices(device_ids):
        raise InvalidInputError("", f"update the agent of {held[0].name} first, under Devices")
