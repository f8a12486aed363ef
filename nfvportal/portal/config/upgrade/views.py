"""The page on which a user decides about the values that an upgrade has kept."""

from django.contrib import messages
from django.core.exceptions import PermissionDenied
from django.http import Http404, HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear
from nfvportal.portal.config.changes.edits import Applied
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.changes.pages import change_page, row_or_404
from nfvportal.portal.config.section import Edit
from nfvportal.portal.config.upgrade.selectors import ALARM, Candidate, candidate_of, undecided_alarms
from nfvportal.portal.config.upgrade.services import unsafe_value_keep


class SafeValuesForm(ChangeForm):
    """Previews and applies the safe values that an object lacks."""

    always_previews = True
    confirm = "Apply"
    manual = "upgrade.md#safe-values"
    back = "/alarms/"
    alternative = ("keep", "Keep the stored values")

    def __init__(self, data: QueryDict | None, candidate: Candidate, alarm: Alarm) -> None:
        super().__init__(data)
        self._candidate = candidate
        self.heading, self.notices = f"{alarm.subject}: safe values", [alarm.words]

    def edits(self) -> list[Edit]:
        """Return those that the app proposes now."""
        return [edit for _, edit in self._candidate.lacking()]

    def finish(self, applied: Applied) -> None:
        """Close the alarm."""
        alarm_clear(kind=ALARM, key=self._candidate.alarm_key)


@role_required(Role.OPERATOR, by_site=True)
def safe_values(request: HttpRequest, name: str, pk: str) -> HttpResponse:
    """Apply the values that an alarm offers, or keep the stored ones; the object's section decides who may."""
    key = f"values:{name}/object:{pk}"
    if (candidate := candidate_of(key, request.user)) is None:
        raise Http404
    if not candidate.section.may_write(request.user):
        raise PermissionDenied(f"you may not change a {candidate.section.noun}")
    row = row_or_404(candidate.section, pk)
    if (alarm := undecided_alarms().filter(key=key).first()) is None:
        messages.info(request, "This has already been decided.")
        return redirect(candidate.section.page_of(row) or SafeValuesForm.back)
    if "keep" in request.POST:
        unsafe_value_keep(alarm=alarm, user=request.user)
        messages.info(request, "The stored values stay.")
        return redirect(SafeValuesForm.back)
    return change_page(request, lambda data: SafeValuesForm(data, candidate, alarm))
