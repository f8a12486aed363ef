"""Recipients and the delivery log in the admin."""

from django.contrib import admin

from nfvportal.portal.accounts.read_only import MovedAdmin, ReadOnlyAdmin
from nfvportal.portal.notices.models import Notice, Recipient
from nfvportal.portal.notices.selectors import notice_state


@admin.register(Recipient)
class RecipientAdmin(MovedAdmin):
    """Who is told of alarms."""

    section = "recipients"
    list_display = ("name", "service", "address_shown", "severity", "delay_s", "only_untaken", "is_active")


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
