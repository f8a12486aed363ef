"""What the forms of the core's sections add to the derived ones."""

from typing import Any

from django import forms
from django.contrib import messages
from django.contrib.auth.models import User
from django.contrib.auth.password_validation import validate_password
from django.core.exceptions import ValidationError
from django.http import HttpRequest, HttpResponse

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import SectionForm
from nfvportal.portal.config.user_section import NO_PASSWORD
from nfvportal.portal.notices.selectors import notice_state, notice_wait
from nfvportal.portal.notices.services import recipient_test
from nfvportal.portal.web.pages.widgets import SecretField


class SiteForm(SectionForm):
    """A site is removed on its own page, together with all that it has."""

    def extend(self) -> None:
        """Link to that page."""
        if self.row:
            self.page_links = [self.page_links[0], ("Remove", f"{self.row.get_absolute_url()}remove/")]


class UserForm(SectionForm):
    """A user with a password, which is not configuration."""

    def extend(self) -> None:
        """Add the password."""
        help_text = "At least 10 characters." + (
            " Leave it empty to keep the stored one." if self.row else ""
        )
        self.add_step("Login", password=SecretField(required=False, strip=False, help_text=help_text))

    def clean_password(self) -> Any:
        """Apply the portal's password rules."""
        if password := self.cleaned_data["password"]:
            validate_password(password, self.row or User(username=self.cleaned_data.get("name", "")))
        elif self.row is None and self.data.get("role") != Role.MEMBER:
            raise ValidationError("Enter a password. Only a member can do without one.")
        return password

    def finish(self, applied: Applied) -> None:
        """Set the password."""
        if password := self.cleaned_data["password"]:
            user = applied.rows[0]
            user.set_password(password)
            user.save(update_fields=["password"])
            audit_record(
                actor=self.section.actor,
                action="accounts.user_password",
                subject=user.username,
                before=None,
                after=None,
            )
            applied.warnings = [each for each in applied.warnings if each != NO_PASSWORD]

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Confirm a new password."""
        if self.row and self.cleaned_data["password"]:
            messages.success(request, "The password is changed.")
        return super().done(request, applied)


class RecipientForm(SectionForm):
    """A recipient, with a test notification."""

    def extend(self) -> None:
        """Add the test, and show where notifications go."""
        self.add_step("Test", sends_test=forms.BooleanField(label="Send a test notification", required=False))
        if self.row:
            last = self.row.notices.first()
            state = notice_state(last) if last else "none"
            self.intro = f"{self.row.service}: {self.row.address_shown}. Last notification: {state}."

    def done(self, request: HttpRequest, applied: Applied) -> HttpResponse:
        """Wait for the result of the test."""
        if self.cleaned_data["sends_test"]:
            recipient = applied.rows[0]
            if error := notice_wait(recipient_test(recipient=recipient, actor=request.user)):
                messages.error(request, f"The test notification failed: {error}")
            else:
                messages.success(
                    request, f"The test notification was delivered to {recipient.address_shown}."
                )
        return super().done(request, applied)
