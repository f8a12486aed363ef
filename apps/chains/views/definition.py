"""The parts below a chain's definition: of the editor's draft for operators, and of the latest plan for viewers."""

from uuid import UUID

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from rest_framework.request import Request
from rest_framework.views import APIView

from apps.chains.formats.definition import Definition, definition_parse
from apps.chains.mapping import definition_shown
from apps.chains.models import DRIFT, Chain
from apps.chains.selectors import plan_data, plan_list
from apps.chains.selectors.words import bytes_text, packet_rate_text, target_text
from apps.chains.services.analysis import pairs_analyse
from apps.chains.services.plans import plan_what_if
from apps.chains.views.pairs import pairs_context
from apps.chains.views.parts import plain_table
from apps.chains.views.proposal import proposal_context
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.web.pages.units import count_text


class DraftPart(APIView):
    """Takes a draft with the checks, permissions and errors of REST, and responds with HTML. Nothing is stored."""

    def post(self, request: Request) -> HttpResponse:
        """Show the draft's pairs for ``?part=pairs``, and otherwise its plan."""
        definition = definition_parse(request.data)
        if request.query_params.get("part") == "pairs":
            pairs = pairs_context(pairs_analyse(definition=definition))
            return render(None, "chains/parts/pair_matrix.html", {"pairs": pairs})
        proposal = proposal_context(plan_what_if(definition=definition))
        return render(None, "chains/parts/proposal.html", {"proposal": proposal})


def latest_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show the chain's settings, and the latest plan that a user requested."""
    plan = plan_list(chain=chain.name).exclude(reason__startswith=DRIFT).first()
    version = f"{chain.version}, by {chain.updated_by}" if chain.updated_by else chain.version
    shown = {
        "facts": [*_facts(definition_shown(chain)).items(), ("Version", version)],
        "proposal": plan and proposal_context(plan_data(plan)),
        "pairs": plan and pairs_context(plan.content["pairs"]),
    }
    return render(request, "chains/parts/latest.html", shown)


def _facts(definition: Definition) -> dict[str, object]:
    match = definition["match"]
    return {
        "Attachment point": definition["attachment"] or "automatic",
        "Source": match.get("src") or ", ".join(match.get("networks", ())) or "any",
        "Destination": match.get("dst") or "any",
        "Protocol": match.get("proto") or "any",
        "Destination ports": ", ".join(map(str, match.get("dst_port", ()))) or "any",
        "Priority": definition["priority"],
        "Skips chains": ", ".join(definition["skips"]) or "none",
        "Direction": "one way" if definition["is_one_way"] else "bidirectional",
        "Rate": packet_rate_text(definition["rate_pps"]),
        "p99 target": target_text(definition["slo_p99_ms"]),
        "Mean packet size": bytes_text(definition["packet_bytes"]),
        "Busy polling": "on" if definition["keeps_awake"] else "off",
        "Instances": definition["instances"],
        "Server failover": "on" if definition["fails_over"] else "off",
    }


def verified_part(request: HttpRequest, chain: Chain) -> HttpResponse:
    """Show how often the verification ``?job=`` hit each rule: one without hits was not tested."""
    try:
        job_id = UUID(request.GET.get("job", ""))
    except ValueError:
        raise Http404("job must be a UUID") from None
    jobs = Job.objects.filter(kind="chains.verify", state=JobState.SUCCEEDED, params__chain=chain.name)
    hits = (get_object_or_404(jobs, pk=job_id).result or {}).get("met", ())
    rows = [(name, rule, count_text(count)) for name, rule, count in hits]
    table = plain_table(
        "rule-hits", "Packets by rule", ("Network function", "Rule or counter", ">Hits"), rows
    )
    return render(request, "chains/parts/verified.html", {"table": table})
