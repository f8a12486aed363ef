"""Pages of Suricata rule sets and signature overrides, and the files that servers download."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_safe

from apps.chains.models import Chain, RuleSetVersion, SignatureOverride
from apps.chains.selectors.rule_sets import chains_using, rule_set_list, running_jobs
from apps.chains.services import rule_sets
from apps.chains.specs import SERVER_ROLE
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.services import device_authenticate


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the rule sets with their versions, and the overrides."""
    jobs = {job.params["id"]: job for job in running_jobs()}
    sets = [
        {
            "row": row,
            "host": rule_sets.host_of(row.url),
            "chains": chains_using(row.name),
            "job": jobs.get(row.pk),
        }
        for row in rule_set_list()
    ]
    shown = {"rule_sets": sets, "overrides": SignatureOverride.objects.all()}
    return render(request, "chains/rule_sets.html", shown)


@role_required(Role.ADMIN)
def rule_set(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """Add, change or delete a rule set."""
    return object_page(request, "chains.rule_sets", pk)


@role_required(Role.OPERATOR)
def override(request: HttpRequest, pk: int | None = None) -> HttpResponse:
    """Add, change or delete an override. An alert's link fills in a new one, or leads to the one that exists."""
    initial = (
        {} if pk else {name: request.GET[name] for name in ("sid", "chain", "note") if name in request.GET}
    )
    if chain := Chain.objects.filter(name=initial.get("chain", "").replace("\0", "")).first():
        initial["chain"] = chain.definition.get("copy_of") or chain.name
        rows = SignatureOverride.objects.filter(chain__in=("*", chain.name, initial["chain"]))
        if known := [row for row in rows.order_by("chain") if str(row.sid) == initial.get("sid")]:
            return redirect("chain-override", known[-1].pk)
    return object_page(request, "chains.signature_overrides", pk, preset=initial)


@require_safe
def rule_set_file(request: HttpRequest, sha256: str) -> HttpResponse:
    """Return a version's rules to a chain server or an administrator. Subscribers may not publish them."""
    device = device_authenticate(request.headers.get("Authorization", "").removeprefix("Bearer "))
    if device is None:
        return role_required(Role.ADMIN)(_file)(request, sha256)
    return _file(request, sha256) if SERVER_ROLE in device.all_roles else HttpResponse(status=403)


def _file(request: HttpRequest, sha256: str) -> HttpResponse:
    content = RuleSetVersion.objects.filter(sha256=sha256).values_list("content", flat=True).first()
    if content is None:
        return HttpResponse(status=404)
    headers = {"Content-Disposition": f'attachment; filename="{sha256[:12]}.rules.gz"'}
    return HttpResponse(bytes(content), content_type="application/gzip", headers=headers)
