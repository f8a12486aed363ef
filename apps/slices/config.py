"""The section ``slices.slices`` of configuration files."""

from collections.abc import Iterator
from contextlib import contextmanager
from copy import deepcopy
from typing import Any

from apps.slices.api.serializers import SliceSerializer
from apps.slices.formats.request import request_warnings
from apps.slices.models import Slice
from apps.slices.services.lifecycle import slice_delete, slice_save, slices_lock
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Data, Section
from nfvportal.portal.interfaces.contract import StateConflictError


class Slices(Section):
    """Network slices. One whose links or devices are not ready is stored, and admitted later."""

    serializer = SliceSerializer
    audit = "slices.slice_{}"
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("source", "destination")
    address_fields = ("matches",)
    editor = "/slices/add/"
    loses = "monthly report"

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Take the app's lock before any row is locked."""
        slices_lock()
        yield

    def save(self, row: Slice | None, fields: Data) -> Slice:
        """Create or change a slice."""
        try:
            saved = slice_save(row, fields, self.actor, may_wait=True)
        except StateConflictError as error:
            raise InvalidInputError("", str(error)) from error
        if saved.plan is None and saved.problem:
            self.warnings.append(f"{saved} is {saved.state} ({saved.problem})")
        self.warnings += [f"{saved}: {text}" for text in request_warnings(saved.request)]
        return saved

    def save_from_file(self, row: Slice | None, fields: Data) -> Slice:
        """Write out the action that firewall rules implied in the exports of releases up to 0.12."""
        fields = deepcopy(fields)
        if rules := list(_rules_without_action(fields.get("functions"))):
            self.warnings.append(
                f"{fields.get('name', row)}: rules without an action allow; add it to the file"
            )
        for rule in rules:
            rule["action"] = "allow"
        return self.save(row, fields)

    def delete(self, row: Slice) -> None:
        """Delete a slice."""
        try:
            slice_delete(row, self.actor)
        except StateConflictError as error:
            raise InvalidInputError("", str(error)) from error


def _rules_without_action(functions: Any) -> Iterator[Data]:
    """Yield these rules of a document's firewalls, which have not been validated yet."""
    for function in functions if isinstance(functions, list) else ():
        match function:
            case {"type": "firewall", "params": {"rules": list(rules)}}:
                yield from (rule for rule in rules if isinstance(rule, dict) and "action" not in rule)
