"""Alarms for stored settings that a gateway's networks contradict, or that could not be deployed."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from django.db import transaction
from django.db.models import Exists, OuterRef, Q, QuerySet

from apps.chains.coverage import bridging_conflict
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.home_networks import home_net_schemas
from apps.chains.mapping import definition_of, named_networks, networks_at, planned_chain
from apps.chains.models import AttachmentMode, AttachmentPoint, Chain, Deployment, DeploymentStatus, NfType
from apps.chains.selectors.attachments import classifier_for
from apps.chains.selectors.readiness import DEPLOY, last_failure
from apps.chains.services.alarms import key_of
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.jobs.models import Job, JobState

KINDS: Final = ("chains.runs_routed", "chains.network_missing", "chains.not_deployed")
RUNS_ROUTED, NETWORK_MISSING, NOT_DEPLOYED = KINDS
FAILED_JOBS: Final = Job.objects.filter(kind=DEPLOY, state=JobState.FAILED)
LIVE: Final = Deployment.objects.filter(is_active=True)
TRANSPARENT: Final = AttachmentPoint.objects.filter(
    mode=AttachmentMode.TRANSPARENT, device__roles__contains=[CLASSIFIER_ROLE]
)


def naming_networks(rows: QuerySet[Deployment] = LIVE) -> Iterator[tuple[Deployment, set[str], set[str]]]:
    """Yield the deployments that name networks, with the names in the match and those in the NFs' parameters."""
    types = dict(NfType.objects.values_list("slug", "implementation"))
    is_likely = Q(plan__content__match__has_key="networks") | Q(plan__inputs__nfs__iregex="network|allowed")
    for row in rows.filter(is_likely).select_related("chain__managed", "plan"):
        matched = set(row.plan.content.get("match", {}).get("networks", ()))
        named = named_networks(planned_chain(row.plan), types)
        if matched or named:
            yield row, matched, named


def settings_check() -> None:
    """Report the causes that last, and clear the others."""
    _servers_mark()
    lasting = {*_report_modes(), *_report_networks(), *_report_failures()}
    for kind, key in Alarm.objects.filter(kind__in=KINDS, lasts=True).values_list("kind", "key"):
        if (kind, key) not in lasting:
            alarm_clear(kind=kind, key=key)


def _servers_mark() -> None:
    """Let separate servers follow their sites' prefixes: a renumbering marks only the gateway."""
    held = [row.device_ids for row, _, named in naming_networks() if named]
    firewalls = NfType.objects.filter(implementation="firewall").values_list("slug", flat=True)
    for slug in (*home_net_schemas(), *firewalls):
        held += LIVE.filter(plan__inputs__nfs__contains=[{"type": slug}]).values_list("device_ids", flat=True)
    with transaction.atomic():
        devices_mark({pk for ids in held for pk in ids.values() if pk != ids[CLASSIFIER]})


def _report_modes() -> Iterator[tuple[str, str]]:
    for point in TRANSPARENT.select_related("device"):
        if use := bridging_conflict(point):
            device, key = point.device, f"device:{point.device_id}"
            words = f"{use.port} {use.purpose}, and must not be bridged. Set the attachment point's mode to routed."
            alarm_report(kind=RUNS_ROUTED, key=key, subject=device.name, words=words, site_id=device.site_id)
            yield RUNS_ROUTED, key


def _report_networks() -> Iterator[tuple[str, str]]:
    for row, matched, named in naming_networks():
        if missing := sorted((matched | named) - networks_at(row.plan).keys()):
            name, key = row.chain.name, key_of(row.chain)
            words = (
                f"Its attachment point has no network {', '.join(missing)}. Correct the chain, and apply it."
            )
            alarm_report(kind=NETWORK_MISSING, key=key, subject=name, words=words, data={"chain": name})
            yield NETWORK_MISSING, key


def _report_failures() -> Iterator[tuple[str, str]]:
    """A request runs long after its user has left the page. A managed chain's owner reports its failure."""
    names = set(FAILED_JOBS.values_list("params__chain", flat=True))
    has_run = Deployment.objects.filter(
        chain=OuterRef("pk"), plan__chain_version=OuterRef("version")
    ).exclude(status=DeploymentStatus.FAILED)
    for chain in Chain.objects.filter(~Exists(has_run), name__in=names, managed__isnull=True):
        if error := last_failure(chain):
            key, site_id = key_of(chain), None
            with suppress(InvalidInputError):
                site_id = classifier_for(definition_of(chain)).site_id
            words = f"Its saved version does not protect any traffic, because its deployment failed: {error}"
            data = {"chain": chain.name}
            alarm_report(
                kind=NOT_DEPLOYED, key=key, subject=chain.name, words=words, data=data, site_id=site_id
            )
            yield NOT_DEPLOYED, key
