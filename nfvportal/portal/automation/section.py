"""The configuration section of automation rules."""

from django.db.models import QuerySet

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.automation.api.serializers import AutomationRuleSerializer
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.automation.secrets import is_same_destination, is_secret_argument
from nfvportal.portal.automation.services import is_available, rule_delete, rule_save
from nfvportal.portal.config.section import Data, FieldPath, Section, Services


class Rules(Section):
    """Automation rules: when an event matches, run an action."""

    serializer = AutomationRuleSerializer
    services = Services(rule_save, rule_delete)
    audit = "automation.rule_{}"
    takes_plain_secrets = True
    unordered = ("group_by",)
    reads, writes = Role.VIEWER, Role.OPERATOR
    title = "automation rule"
    editor = "/automation/rules/add/"

    def rows(self) -> QuerySet[Rule]:
        """Return all rules."""
        return Rule.objects.select_related("owner")

    def represent(self, row: Rule) -> Data:
        """Add the secrets, which the serializer hides."""
        return {**super().represent(row), "arguments": row.arguments}

    def is_secret(self, path: FieldPath) -> bool:
        """Arguments are secret by their name."""
        return path[0] == "arguments" and is_secret_argument(path[1:])

    def may_keep_secret(self, path: FieldPath, data: Data, stored: Data) -> bool:
        """See ``secrets.py``."""
        before = Rule(action=stored["action"], arguments=stored["arguments"])
        return is_same_destination(data.get("action", before.action), data["arguments"], before)

    def is_exported(self, row: Rule) -> bool:
        """Leave out the rules of disabled apps, like their other data."""
        return is_available(row)

    is_prunable = is_exported
