"""The page of the demo's split signature."""

from django.contrib.auth.models import User
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from apps.chains.services import split_demo
from apps.chains.services.detections import SIGNATURE_MATCHED
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.demo.demo import is_demo
from nfvportal.portal.jobs.models import Job


@role_required(Role.OPERATOR)
def split_signature(request: HttpRequest) -> HttpResponse:
    """Start the demo's split-signature case, or show its latest result."""
    if not is_demo():
        return redirect("chains")
    if request.method == "POST":
        assert isinstance(request.user, User)
        split_demo.demo_start(request.user)
        return redirect("chain-split-demo")
    shown = {
        "parts": split_demo.PARTS,
        "job": Job.objects.filter(kind=split_demo.JOB).order_by("created_at").last(),
        "matches": alarm_list(kind=SIGNATURE_MATCHED).filter(subject=split_demo.AWARE),
    }
    return render(request, "chains/split_demo.html", shown)
