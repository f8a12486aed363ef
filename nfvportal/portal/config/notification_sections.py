"""Configuration sections of notifications."""

from collections.abc import Iterator, Mapping, Sequence

from django import forms

from nfvportal.portal.accounts.access import Role, within_sites
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data, Section, Services
from nfvportal.portal.inventory.selectors import site_list, site_tags
from nfvportal.portal.inventory.services import with_fields
from nfvportal.portal.notices.api.serializers import (
    LogServerSerializer,
    RecipientSerializer,
    SilenceSerializer,
)
from nfvportal.portal.notices.log_servers import log_server_delete, log_server_save
from nfvportal.portal.notices.models import Recipient, Silence
from nfvportal.portal.notices.services import address_set, entity_delete, recipient_save, silence_save
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.form_layout import Step


class Recipients(Section):
    """Recipients of alarm notifications."""

    serializer = RecipientSerializer
    audit = "notices.recipient_{}"
    secrets = ("address", "secret")
    unordered = ("sites",)
    manual = "notifications.md"
    steps = (
        Step("Recipient", ["name", "address", "secret", "is_active"]),
        Step("Timing", ["delay_s", "only_unacknowledged"]),
        Step("Alarms", ["severity", "kinds", "sites"], "Select no kind, or no site, for all."),
    )
    loses = "delivery log"
    form = "nfvportal.portal.config.changes.core_forms:RecipientForm"

    def represent(self, row: Recipient) -> Data:
        """Add the write-only fields."""
        data = {**super().represent(row), "address": row.address, "secret": row.secret}
        return {name: data[name] for name in self.fields}

    def audit_values(self, row: Recipient) -> Data:
        """Show the part of the address that is no secret."""
        return {"service": row.service, "address_shown": row.address_shown}

    def save(self, row: Recipient | None, fields: Data) -> Recipient:
        """Create or update a recipient."""
        recipient, values = row or Recipient(), dict(fields)
        given = {name: values.pop(name, "") for name in self.secrets}
        sites = values.pop("sites", None)
        with_fields(recipient, values)
        # Checking an address starts a process, so an unchanged one is left out.
        address_set(
            recipient, **{name: "" if new == getattr(recipient, name) else new for name, new in given.items()}
        )
        return recipient_save(recipient=recipient, sites=sites, actor=self.actor)

    def delete(self, row: Recipient) -> None:
        """Delete a recipient."""
        entity_delete(entity=row, actor=self.actor)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Offer the kinds of alarms. An address is too long to type unseen."""
        return {
            "kinds": _kinds_field(),
            "address": widgets.SecretField(widget=forms.TextInput({"autocomplete": "off"})),
        }


class MaintenanceWindows(Section):
    """Maintenance windows, identified by reason, start, and site or tag."""

    serializer = SilenceSerializer
    services = Services(silence_save, entity_delete)
    audit = "notices.silence_{}"
    key = ("reason", "site", "starts_at", "tag")
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("site",)
    by_site = "write"
    manual = "notifications.md#schedule-maintenance"
    steps = (
        Step("Maintenance", ["reason", "site", "tag"]),
        Step("Time", ["starts_at", "ends_at", "repeats", "time_zone"]),
        Step("Alarms", ["kinds"], "Select none for all."),
    )

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Offer the kinds of alarms, and the tags."""
        return {
            "kinds": _kinds_field(),
            "tag": widgets.TextField(
                widget=widgets.SuggestingInput(site_tags(within_sites(site_list(), self.actor, "pk")))
            ),
            "time_zone": widgets.TextField(
                widget=forms.TextInput({} if "time_zone" in data else {"data-local-zone": ""})
            ),
            **{
                name: widgets.MomentField(help_text="In your browser's time zone.")
                for name in ("starts_at", "ends_at")
            },
        }

    def page_of(self, row: Silence) -> str:
        """Return the list of windows."""
        return "/alarms/silences/"

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of a tag that matches nothing."""
        for tag in (each.after.get("tag") for each in records if each.section == "maintenance_windows"):
            if tag and tag not in site_tags():
                yield f"No site has the tag {tag}, so the maintenance window covers nothing."


def _kinds_field() -> forms.Field:
    """Return the kinds of alarms by app, each app's after the choice of all of them."""
    apps = {kind.partition(".")[0] for kind in KINDS}
    return widgets.ChoicesField(
        {
            name: f"{name}: all" if name in apps else f"{name.partition('.')[0]}: {KINDS[name].title}"
            for name in sorted({*apps, *(name for name, kind in KINDS.items() if kind.is_raised)})
        }
    )


class LogServers(Section):
    """The syslog server that takes drops, alerts, audit entries and events, and the IPFIX collector."""

    serializer = LogServerSerializer
    services = Services(log_server_save, log_server_delete)
    audit = "notices.log_server_{}"
    manual = "logs.md"
    loses = "undelivered records"

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return a large input for the certificate."""
        return {
            "ca_certificate": widgets.TextField(widget=forms.Textarea({"rows": 6, "spellcheck": "false"}))
        }
