"""The automation pages. They change rules through the REST API."""

from django.contrib.auth.models import User
from django.db.models import OuterRef, Subquery
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.automation.api.serializers import AutomationRuleSerializer
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.automation.selectors import editor_catalogue
from nfvportal.portal.automation.validation import rule_problem, rule_warning
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.selectors import action_run_list
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of
from nfvportal.portal.web.rest.entity_tags import entity_tag


@role_required(Role.VIEWER)
def rules(request: HttpRequest) -> HttpResponse:
    """List the rules and what they did."""
    runs = Match.objects.filter(rule=OuterRef("pk"), outcome=Outcome.SUCCEEDED).order_by("-received_at")
    stored = Rule.objects.select_related("owner").annotate(
        last_run_at=Subquery(runs.values("received_at")[:1])
    )
    rows = [
        (rule, registry().events.get(rule.event), registry().actions.get(rule.action), rule_problem(rule))
        for rule in stored
    ]
    listing = listing_of(
        request,
        Match.objects.select_related("run"),
        [Column(title) for title in ("Time", "Rule", "Event", "Outcome", "Undo")],
        find_in=["event_message", "detail"],
        choices=[
            Choice("Rule", "rule", "rule", {str(rule.pk): rule.name for rule in stored}),
            Choice("Outcome", "outcome", "outcome", {each.value: str(each.label) for each in Outcome}),
        ],
    )
    return render(request, "automation/rules.html", {"rows": rows, "listing": listing})


@role_required(Role.VIEWER)
def actions(request: HttpRequest) -> HttpResponse:
    """List the actions that rules, scripts and apps ran."""
    titles = {name: action.title for name, action in registry().actions.items()}
    listing = listing_of(
        request,
        action_run_list(request.user),
        [Column(title) for title in ("Time", "Action", "Input", "User", "Undo")],
        find_in=["subject", "actor", "via"],
        choices=[Choice("Action", "action", "action", titles)],
    )
    return render(request, "automation/actions.html", {"listing": listing})


@role_required(Role.VIEWER)
def add(request: HttpRequest) -> HttpResponse:
    """Show the editor for a new rule. Viewers can try one in a dry run."""
    return _editor(request, Rule())


@role_required(Role.VIEWER)
def edit(request: HttpRequest, pk: int) -> HttpResponse:
    """Show a rule in the editor. Viewers cannot save it."""
    return _editor(request, get_object_or_404(Rule, pk=pk))


def _editor(request: HttpRequest, rule: Rule) -> HttpResponse:
    assert isinstance(request.user, User)
    data = AutomationRuleSerializer(rule).data
    state = {"rule": data, "etag": entity_tag(data), **editor_catalogue(Caller(request.user))}
    problem, warning = (rule_problem(rule), rule_warning(rule)) if rule.pk else ("", "")
    context = {"rule": rule, "state": state, "problem": problem, "warning": warning}
    return render(request, "automation/editor.html", context)
