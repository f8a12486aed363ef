"""What a requested deployment waits for, and why the last one failed."""

from collections.abc import Collection
from typing import Any, Final

from django.db.models import Q

from apps.chains.formats.definition import Definition
from apps.chains.models import Chain, Deployment, NfType
from apps.chains.selectors.attachments import classifier_for, servers_reached
from apps.chains.selectors.nf_reports import installed_types
from apps.chains.selectors.rule_sets import awaited_rule_sets
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, SURICATA_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import active_answers
from nfvportal.portal.jobs.models import Job

DEPLOY: Final = "chains.deploy"
_SURICATA_HELP: Final = "Install Suricata 7 or 8 there; Debian 12 has it in bookworm-backports."


def chains_for(classifier: Device) -> Q:
    """Return the filter for the chains that name an attachment point, or are installed there."""
    installed = Deployment.objects.filter(is_installed=True, device_ids__classifier=classifier.pk)
    return Q(pk__in=installed.values("chain")) | Q(definition__attachment=classifier.name)


def missing_preparation(definition: Definition) -> str:
    """Return what a chain's devices or rule sets still lack, as a sentence; empty if nothing is known to."""
    if empty := awaited_rule_sets([nf["params"] for nf in definition["nfs"]]):
        return f"The rule set {empty[0]} has no rules yet."
    try:
        classifier = classifier_for(definition)
    except InvalidInputError:
        return ""
    return _first_start(classifier) or _suricata_installation(definition, classifier)


def _first_start(classifier: Device) -> str:
    """A device with chains is past it, and its refusal may be the very thing that a new plan corrects."""
    if Deployment.objects.filter(is_installed=True, device_ids__classifier=classifier.pk).exists():
        return ""
    roles = [role for role in (CLASSIFIER_ROLE, SERVER_ROLE) if role in classifier.roles]
    answers = [answer for role in roles for answer in active_answers([classifier.pk], role)]
    if sum(answer.is_applied for answer in answers) == len(roles):
        return ""
    refusals = (f"{each.device}: {each.reason}." for each in answers if each.reason and not each.is_applied)
    return next(refusals, f"{classifier} is preparing its first chain, which takes a minute or two.")


def lacks_suricata(slugs: Collection[str], classifier: Device) -> bool:
    """Whether some NF types need Suricata, and no server of a classifier is known to have it."""
    wanted = _suricata_types(slugs)
    return bool(wanted) and not wanted <= {
        row["name"] for row in _reported(wanted, classifier) if not row["error"]
    }


def _suricata_types(slugs: Collection[str]) -> set[str]:
    types = NfType.objects.filter(slug__in=slugs, implementation__startswith="suricata_")
    return {row.implementation for row in types}


def _reported(wanted: Collection[str], classifier: Device) -> list[Any]:
    names = {each.name for each in servers_reached(classifier)}
    servers = (server for server in installed_types() if server["name"] in names)
    return [row for server in servers for row in server["types"] if row["name"] in wanted]


def _suricata_installation(definition: Definition, classifier: Device) -> str:
    wanted = _suricata_types([nf["type"] for nf in definition["nfs"]])
    installing = (
        servers_reached(classifier).filter(roles__contains=[SURICATA_ROLE]).first() if wanted else None
    )
    if installing is None:
        return ""
    reported = _reported(wanted, classifier)
    if wanted <= {row["name"] for row in reported if not row["error"]}:
        return ""
    for answer in active_answers([installing.pk], SURICATA_ROLE):
        if not answer.is_applied and answer.reason:
            return f"{answer.device}: {answer.reason}."
    cause = next((row["error"] for row in reported if row["error"]), "")
    return f"{installing}: {cause}. {_SURICATA_HELP}" if cause else f"{installing} is looking for Suricata."


def last_failure(chain: Chain) -> str:
    """Return the error of the last requested deployment of a chain's newest version; empty if there was none."""
    jobs = Job.objects.filter(
        kind=DEPLOY, params__chain=chain.name, params__version=chain.version, created_at__gte=chain.created_at
    )
    return jobs.order_by("-created_at").values_list("error", flat=True).first() or ""
