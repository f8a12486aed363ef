"""Which classifier takes a chain's traffic, and which servers that classifier can reach."""

import re
from collections.abc import Collection, Iterable, Iterator
from ipaddress import ip_network

from django.db.models import Exists, OuterRef, Q, QuerySet

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.formats.definition import Definition
from apps.chains.mapping import planned_chain
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors.devices import devices_with_role
from apps.chains.specs import CLASSIFIER_ROLE, FABRIC, SERVER_ROLE, attachment_of, is_combined
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.standby import active_status


def classifier_for(definition: Definition) -> Device:
    """Return the classifier of a chain as it is defined; see ``_classifier``."""
    pinned = [nf["pinned_server"] for nf in definition["nfs"]]
    return _classifier(definition["name"], definition["attachment"], pinned)


def alarm_sites(things: Collection[str]) -> Iterator[tuple[str, int]]:
    """Yield the site of each chain's attachment point: where it runs, or else the one that it names."""
    ids = [int(found[1]) for each in things if (found := re.fullmatch("chain:([0-9]+)", each))]
    live = dict(Deployment.objects.filter(chain__in=ids, is_active=True).values_list("chain", "device_ids"))
    for chain in Chain.objects.filter(pk__in=ids):
        named = Q(name=chain.definition.get("attachment") or "")
        devices = Device.objects.filter(Q(pk=live[chain.pk][CLASSIFIER]) if chain.pk in live else named)
        yield from ((f"chain:{chain.pk}", site) for site in devices.values_list("site", flat=True))


def _classifier(chain: str, attachment: str, pinned: Iterable[str]) -> Device:
    """Return the classifier of a chain. It is never a guess: at the wrong site the chain would filter nothing.

    It is the named one; else the one where the chain last ran; else the only one; else the only one at the site of
    the servers that the chain's NFs are pinned to.

    Raises:
        InvalidInputError: there is none, or more than one fits.
    """
    classifiers = devices_with_role(CLASSIFIER_ROLE)
    if attachment:
        if named := classifiers.filter(name=attachment).first():
            return named
        raise InvalidInputError("attachment", f"{attachment} is not a device with the role {CLASSIFIER_ROLE}")
    deployments = Deployment.objects.filter(
        Q(is_installed=True) | Q(live_at__isnull=False), chain__name=chain
    )
    held = deployments.order_by("-is_active", "-id").values_list("device_ids", flat=True).first() or {}
    servers = Device.objects.filter(name__in=list(pinned))
    for fitting in (
        classifiers.filter(pk=held.get(CLASSIFIER, 0)),
        classifiers,
        classifiers.filter(pk__in=servers.values("pk")),
        classifiers.filter(site__in=servers.values("site")),
    ):
        if len(found := list(fitting[:2])) == 1:
            return found[0]
    if not classifiers.exists():
        raise InvalidInputError("", f"no device has the role {CLASSIFIER_ROLE}: add an attachment point")
    raise InvalidInputError("attachment", "is required: there are several attachment points")


def classifier_of_plan(plan: Plan) -> Device:
    """Return the classifier at which a plan would be applied; see ``_classifier``."""
    pinned = [nf.pinned_server for nf in planned_chain(plan).nfs]
    return _classifier(plan.chain.name, plan.content.get("attachment", ""), pinned)


def classifiers_between(source_site: str, destination_site: str, destination: str | None) -> list[Device]:
    """Return the classifiers whose LAN interface receives the traffic from one site to a prefix at another."""
    target = ip_network(destination or "0.0.0.0/0")

    def is_on_path(device: Device) -> bool:
        prefixes = [ip_network(prefix) for prefix in attachment_of(device).server_prefixes]
        if not prefixes:
            return device.site.name == source_site
        return device.site.name == destination_site and any(
            target[0] in prefix and target[-1] in prefix for prefix in prefixes
        )

    devices = devices_with_role(CLASSIFIER_ROLE).filter(site__name__in=(source_site, destination_site))
    return list(filter(is_on_path, devices.select_related("site", "attachment_point")))


def deployments_beside(plan: Plan) -> QuerySet[Deployment]:
    """Return the installed deployments of other chains at a plan's classifier; none if that is not decided."""
    try:
        classifier = classifier_of_plan(plan)
    except InvalidInputError:
        return Deployment.objects.none()
    rows = Deployment.objects.filter(is_installed=True, device_ids__classifier=classifier.pk)
    return rows.exclude(chain=plan.chain_id)


def server_statuses(classifier: Device | None) -> dict[Device, str]:
    """Return the servers on a classifier's fabric in the order of their names, with their active machines' status."""
    rows = servers_reached(classifier).annotate(active_status=active_status(SERVER_ROLE))
    return {row: row.active_status for row in rows.order_by("name")}


def servers_reached(classifier: Device | None) -> QuerySet[Device]:
    """Return the servers on a classifier's fabric; all servers for ``None``.

    A server belongs to the classifiers of its site. If its site has none, it belongs to all.
    """
    servers = devices_with_role(SERVER_ROLE)
    if classifier is None:
        return servers
    if is_combined(classifier) and not classifier.interfaces.filter(name=FABRIC).exists():
        return servers.filter(pk=classifier.pk)
    is_standalone = Q(roles__contains=[CLASSIFIER_ROLE]) & ~Exists(
        Interface.objects.filter(device=OuterRef("pk"), name=FABRIC)
    )
    other_sites = devices_with_role(CLASSIFIER_ROLE).exclude(site=classifier.site_id).values("site")
    return servers.exclude(site__in=other_sites).exclude(is_standalone)
