"""Recipients and the delivery log in the admin."""

from typing import Any

from django import forms
from django.contrib import admin, messages
from django.http import HttpRequest, HttpResponse

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.read_only import MovedAdmin, ReadOnlyAdmin
from nfvportal.portal.inventory.tables.table_admin import AS_WORDS
from nfvportal.portal.notices import services
from nfvportal.portal.notices.models import Notice, Recipient
from nfvportal.portal.notices.selectors import notice_state, notice_wait

ADDRESS_HELP = (
    "E-mail: mailtos://USER:PASSWORD@mail.example.net?to=noc@example.net. Chat, pager or SMS: an Apprise URL "
    "(appriseit.com/services). Signed webhook: https://...; internal addresses need the setting webhook_networks. "
    "The address is not shown again; leave this field empty to keep it."
)
WIDE = forms.TextInput(attrs={"size": 90, "autocomplete": "off", "spellcheck": "false"})


class RecipientForm(forms.ModelForm[Recipient]):
    """A recipient; its address and secret go in and never come out."""

    new_address = forms.CharField(
        label="Address", required=False, max_length=1000, help_text=ADDRESS_HELP, widget=WIDE
    )
    new_secret = forms.CharField(
        label="Secret",
        required=False,
        max_length=200,
        help_text="Webhook signing secret, at least 16 characters. Leave empty to keep it.",
    )

    def clean(self) -> dict[str, Any]:
        """Ask Apprise whether it knows the address."""
        values = super().clean() or {}
        if not self.errors:
            try:
                services.address_set(
                    self.instance, address=values["new_address"], secret=values["new_secret"]
                )
            except InvalidInputError as error:
                self.add_error(f"new_{error.field}", error.limit)
        return values


@admin.register(Recipient)
class RecipientAdmin(MovedAdmin):
    """Who is told of alarms."""

    section = "recipients"
    formfield_overrides = AS_WORDS
    form = RecipientForm
    fields = (
        "name",
        ("service", "address_shown"),
        "new_address",
        "new_secret",
        "severity",
        "kinds",
        "sites",
        "delay_s",
        "only_untaken",
        "is_active",
    )
    readonly_fields = ("service", "address_shown")
    filter_horizontal = ("sites",)
    list_display = ("name", "service", "address_shown", "severity", "delay_s", "only_untaken", "is_active")

    def save_model(self, request: HttpRequest, obj: Recipient, form: Any, change: bool) -> None:
        """Save with an audit entry; send a test if that was asked."""
        assert request.user.is_authenticated
        services.recipient_save(recipient=obj, sites=form.cleaned_data["sites"], actor=request.user)
        if "_test" in request.POST:
            request.test_notice = services.recipient_test(recipient=obj, actor=request.user)  # type: ignore[attr-defined]

    def delete_model(self, request: HttpRequest, obj: Recipient) -> None:
        """Delete one, with an audit entry."""
        assert request.user.is_authenticated
        services.entity_delete(entity=obj, actor=request.user)

    def delete_queryset(self, request: HttpRequest, queryset: Any) -> None:
        """Delete several."""
        for obj in queryset:
            self.delete_model(request, obj)

    def changeform_view(self, request: HttpRequest, *args: Any, **kwargs: Any) -> Any:
        """Answer; once all is saved, wait for what became of a test."""
        response: HttpResponse = super().changeform_view(request, *args, **kwargs)
        if notice := getattr(request, "test_notice", None):
            error = notice_wait(notice)
            if error:
                messages.error(request, f"The test notification failed: {error}")
            else:
                messages.success(
                    request, f"The test notification was delivered to {notice.recipient.address_shown}."
                )
        return response


@admin.register(Notice)
class NoticeAdmin(ReadOnlyAdmin):
    """What was sent to whom."""

    list_display = ("title", "what", "recipient", "created_at", "state")
    list_filter = ("recipient", "what")
    list_select_related = ("recipient",)

    @admin.display(description="state")
    def state(self, notice: Notice) -> str:
        """Return whether it was sent, and why not."""
        return notice_state(notice)
