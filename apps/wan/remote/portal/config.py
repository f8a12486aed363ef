"""The configuration sections of remote access."""

import re
from collections.abc import Iterator, Sequence

from django.conf import settings
from django.contrib.auth.models import User
from django.db.models.functions import Lower
from django.template.defaultfilters import pluralize

from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.remote.portal.api import PeopleGroupSerializer, RemoteAccessSerializer
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.remote.portal.services import access_delete, access_save, group_delete, group_save
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.zones.engine.rules import names_in
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Section, Services

MANUAL = "wan/remote-access.md"


class Access(GatewaySection):
    """Remote access at gateways. Its key and its devices are not configuration."""

    serializer = RemoteAccessSerializer
    services = Services(access_save, access_delete)
    audit = "wan.remote_access_{}"
    key = ("gateway",)
    manual = MANUAL
    tab = "security/#remote-access"
    loses = "key and devices"

    def dependents(self, row: RemoteAccess) -> Iterator[str]:
        """Count its devices."""
        if count := row.devices.count():
            yield f"{count:,} VPN device{pluralize(count, ' is,s are')} revoked."

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of a private endpoint, of what the files of devices lack, and of rules for a person who is no user."""
        for endpoint in (
            each.after.get("endpoint", "") for each in records if each.section == "wan.remote_access"
        ):
            if re.fullmatch(r"[\d.]+", endpoint) and containing(endpoint, PRIVATE):
                yield f"{endpoint} is a private address, which devices on the Internet cannot reach."
        for each in (
            each for each in records if each.section == "wan.remote_access" and each.action == "update"
        ):
            in_files = each.after.keys() & {"endpoint", "port", "is_full_tunnel"}
            if in_files and RemoteDevice.objects.filter(access=int(each.object_id)).exists():
                yield f"The devices at {each.key[0]} need new files to follow this change."
        for each in (
            each for each in records if each.section == "wan.zone_policies" and "rules" in each.after
        ):
            before, after = (
                names_in(values.get("rules", ()), "person") for values in (each.before, each.after)
            )
            if after <= before:
                continue
            users = User.objects.annotate(own=Lower("username")).filter(own__in=after - before)
            for name in sorted(after - before - set(users.values_list("own", flat=True))):
                yield f"There is no user {name}. The rules for person:{name} apply to whoever gets that name."


class Groups(Section):
    """Groups of people, for zone rules."""

    serializer = PeopleGroupSerializer
    services = Services(group_save, group_delete)
    audit = "wan.people_group_{}"
    unordered = ("members",)
    fixed = ("name",)
    manual = MANUAL

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of a group at the provider that the portal cannot see."""
        for each in (each for each in records if each.section == "wan.people_groups"):
            if each.after.get("sso_group") and not settings.OIDC_ROLE_CLAIM:
                yield f"Without the setting OIDC_ROLE_CLAIM, single sign-on adds nobody to {each.key[0]}."
