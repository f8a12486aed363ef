"""The configuration sections of block lists and of groups."""

from collections.abc import Mapping

from django import forms

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Data, Section, Services
from nfvportal.portal.lists.api.views import BlockListSerializer, RuleGroupSerializer
from nfvportal.portal.lists.groups import group_delete, group_save
from nfvportal.portal.lists.models import BlockList, RuleGroup
from nfvportal.portal.lists.services import host_of, list_delete, list_save
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import LinesField, ListField, TextField

SKIPPED_SHOWN = 5


class BlockLists(Section):
    """Lists of names for web filters, and of addresses for zone rules. Uploaded files are not configuration."""

    serializer = BlockListSerializer
    services = Services(list_save, list_delete)
    audit = "lists.list_{}"
    unrecorded = ("url",)
    unordered = ("countries",)
    manual = "lists.md"
    loses = "versions and uploaded file"
    steps = (
        Step("List", ["name", "kind"]),
        Step("Source", ["url", "entries", "countries"], "Fill in one, or none to upload a file afterwards."),
        Step("Options", ["fetch_every_h", "allows_public_suffixes"]),
    )

    def save(self, row: BlockList | None, fields: Data) -> BlockList:
        """Create or change a list, and warn of the typed lines that it skips."""
        saved = list_save(row=row or BlockList(), fields=fields, actor=self.actor)
        if saved.entries and "entries" in fields and saved.current:
            self.warnings += skipped_warnings(saved.current.skipped, saved.current.skipped_count)
        return saved

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return a large input for the entries."""
        return {
            "entries": TextField(widget=forms.Textarea({"rows": 8, "spellcheck": "false"})),
            "countries": ListField(),
        }

    def audit_values(self, row: BlockList) -> Data:
        """The change record has the typed entries; the audit log, which is never pruned, only their number."""
        return {"url": host_of(row.url), "entries": len(row.entries.splitlines())}


class RuleGroups(Section):
    """Addresses, host names or ports under one name, for zone rules, port forwards and the firewalls of chains."""

    serializer = RuleGroupSerializer
    services = Services(group_save, group_delete)
    audit = "lists.group_{}"
    reads = Role.VIEWER
    manual = "wan/rules.md#groups"
    address_fields = ("entries",)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return a line for each entry."""
        return {"entries": LinesField()}

    def audit_values(self, row: RuleGroup) -> Data:
        """Count the entries, as of a block list."""
        return {"entries": len(row.members)}


def skipped_warnings(lines: list[str], count: int) -> list[str]:
    """Return a sentence for each of the first skipped lines, and one for the others."""
    more = [f"Skipped {count - SKIPPED_SHOWN:,} more lines."] if count > SKIPPED_SHOWN else []
    return [*(f"Skipped {line}." for line in lines[:SKIPPED_SHOWN]), *more]
