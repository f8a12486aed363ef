"""The history of actions."""

from typing import Any

from django.db import models

from nfvportal.common.inputs.nested import value_text
from nfvportal.portal.accounts.fields import SettingsField
from nfvportal.portal.accounts.sealing import without_secrets


class ActionRun(models.Model):
    """An action that succeeded, with what is needed to undo it. An empty ``actor`` is the portal."""

    action = models.CharField(max_length=64)
    subject = models.CharField(max_length=200, blank=True)
    input = SettingsField(default=dict)
    output = models.JSONField(default=dict)
    undo_input = SettingsField(null=True, blank=True)
    actor = models.CharField(max_length=150, blank=True)
    via = models.CharField(max_length=100, blank=True)
    idempotency_key = models.CharField(max_length=200, blank=True)
    created_at = models.DateTimeField(auto_now_add=True)
    undone_at = models.DateTimeField(null=True, blank=True)
    undone_by = models.CharField(max_length=150, blank=True)

    class Meta:
        ordering = ("-id",)
        indexes = [models.Index(fields=["subject", "-id"], name="action_run_by_subject")]
        constraints = [
            models.UniqueConstraint(
                fields=["actor", "idempotency_key"],
                condition=~models.Q(idempotency_key=""),
                name="action_run_key_once",
            )
        ]

    def __str__(self) -> str:
        return f"{self.action} {self.subject}"

    @property
    def public_input(self) -> Any:
        """The input without the values of fields that are named like secrets."""
        return without_secrets(self.input)

    @property
    def input_texts(self) -> dict[str, str]:
        """The given fields of ``public_input``, as the action log shows them."""
        return {name: value_text(value) for name, value in self.public_input.items() if value is not None}

    @property
    def can_undo(self) -> bool:
        """Whether the action changed something that has not been undone."""
        return self.undo_input is not None and self.undone_at is None
