"""Clusters as people enter them: checked, saved and deleted, with secrets that only the portal can read."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import transaction

from apps.cluster.agent.drivers.adapters import ADAPTERS, Adapter, tls_of
from apps.cluster.agent.drivers.values import Access
from apps.cluster.mapping import access_of
from apps.cluster.models import Cluster, Deployment
from apps.cluster.specs import PORT_COUNT, PORT_FIRST, devices_of, probe_port
from nfvportal.common.checks import whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.fields import LostSecret
from nfvportal.portal.accounts.sealing import can_unseal, seal
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.services import model_errors_raised
from nfvportal.portal.web.live.publish import publish

EDITABLE: Final = (
    "name",
    "kind",
    "endpoints",
    "ca_certificate",
    "client_certificate",
    "user",
    "tries_writes",
)
SECRETS: Final = ("client_key", "password")
# TABLE: secret -> the field without which it is not stored.
NEEDED_FOR = {"client_key": "client_certificate", "password": "user"}
ENDPOINTS_MAX: Final = 20
Actor = AbstractBaseUser | AnonymousUser


@recorded("cluster")
def cluster_save(*, cluster: Cluster, secrets: Mapping[str, str], actor: Actor | str | None) -> Cluster:
    """Create or change a cluster.

    Args:
        secrets: ``client_key`` and ``password``; one that is missing or empty stays, and goes with what it belongs to:
            the client certificate, the user.

    Raises:
        InvalidInputError: a field breaks its limit; names the field.
    """
    stored = Cluster.objects.select_for_update().filter(pk=cluster.pk).first()
    before = cluster_fields(stored) if stored else None
    cluster_check(cluster=cluster, secrets=secrets)
    cluster.save(update_fields=(*EDITABLE, "secrets_sealed") if stored else None)
    if stored is None and cluster.fixed_probe_port is None:
        _probe_port_allocate(cluster)
    after = cluster_fields(cluster)
    devices_mark((devices_of(stored) if stored else set()) | devices_of(cluster))
    # It may be another cluster now.
    if stored and (stored.kind, stored.endpoints) != (cluster.kind, cluster.endpoints):
        _forget(cluster)
    has_new_secret = any(secrets.values())
    if before != after or has_new_secret:
        action = f"cluster.cluster_{'update' if stored else 'create'}"
        told = {**after, "has_new_secret": has_new_secret}
        audit_record(actor=actor, action=action, subject=cluster.name, before=before, after=told)
    clusters_announce()
    return cluster


def cluster_check(*, cluster: Cluster, secrets: Mapping[str, str]) -> None:
    """Check what was entered and seal the secrets into the row, without saving it. See ``cluster_save``."""
    _reject_deployed(cluster)
    stored = Cluster.objects.filter(pk=cluster.pk).first()
    known = _kept_access(cluster, stored, secrets) if stored else Access()
    cluster.endpoints = _endpoints(cluster.endpoints, ADAPTERS[cluster.kind])
    if cluster.tries_writes and ADAPTERS[cluster.kind].write is None:
        raise InvalidInputError("tries_writes", "must be off: the write probe supports only etcd")
    key = (secrets.get("client_key") or known.client_key) if cluster.client_certificate else ""
    password = (secrets.get("password") or known.password) if cluster.user else ""
    if password and stored and not secrets.get("password") and _has_new_destination(cluster, stored):
        raise InvalidInputError("password", "must be given again when an endpoint is added or the CA changes")
    cluster.secrets_sealed = seal(json.dumps({"client_key": key, "password": password}))
    with model_errors_raised():
        cluster.full_clean()
    try:
        tls_of(cluster.kind, access_of(cluster))
    except ValueError as error:
        field = "ca_certificate" if "CA" in str(error) else "client_certificate"
        raise InvalidInputError(field, str(error)) from error


def _kept_access(cluster: Cluster, stored: Cluster, secrets: Mapping[str, str]) -> Access:
    """Return the stored secrets, if the cluster needs one that was not entered."""
    missing = [name for name in SECRETS if getattr(cluster, NEEDED_FOR[name]) and not secrets.get(name)]
    if missing and stored.secrets_sealed and not can_unseal(stored.secrets_sealed):
        raise InvalidInputError(missing[0], LostSecret.ADVICE)
    return access_of(stored) if missing else Access()


def _has_new_destination(cluster: Cluster, stored: Cluster) -> bool:
    """Whether the stored password would be sent to a server that was not trusted with it."""
    return (
        not set(cluster.endpoints) <= set(stored.endpoints)
        or cluster.ca_certificate.split() != stored.ca_certificate.split()
    )


def probe_port_set(*, cluster: Cluster, port: int, actor: Actor | str | None) -> None:
    """Set the UDP port of a cluster's probes. Clusters that share a host need different ports.

    Raises:
        InvalidInputError: the port is out of range.
    """
    whole_of("probe_port", port, PORT_FIRST, PORT_FIRST + PORT_COUNT - 1)
    before = probe_port(cluster)
    if port == before:
        return
    with transaction.atomic():
        cluster.fixed_probe_port = port
        cluster.save(update_fields=["fixed_probe_port"])
        devices_mark(devices_of(cluster))
        audit_record(
            actor=actor,
            action="cluster.cluster_update",
            subject=cluster.name,
            before={"probe_port": before},
            after={"probe_port": port},
        )


def probe_ports_free(cluster: Cluster) -> list[int]:
    """Return the probe ports that no other cluster has, ascending."""
    taken = {probe_port(other) for other in Cluster.objects.exclude(pk=cluster.pk).only("fixed_probe_port")}
    return [port for port in range(PORT_FIRST, PORT_FIRST + PORT_COUNT) if port not in taken]


def _probe_port_allocate(cluster: Cluster) -> None:
    """Give a new cluster another probe port if its default is taken and one is free."""
    free = probe_ports_free(cluster)
    if free and probe_port(cluster) not in free:
        cluster.fixed_probe_port = free[0]
        cluster.save(update_fields=["fixed_probe_port"])


@recorded("cluster")
def cluster_delete(*, cluster: Cluster, actor: Actor) -> None:
    """Delete a cluster here; nothing happens to the cluster itself."""
    _reject_deployed(cluster)
    # Readings lock the cluster before its alarms too.
    before = cluster_fields(Cluster.objects.select_for_update().get(pk=cluster.pk))
    alarms_clear_where(about=f"cluster:{cluster.pk}")
    devices_mark(devices_of(cluster))
    cluster.delete()
    audit_record(
        actor=actor, action="cluster.cluster_delete", subject=cluster.name, before=before, after=None
    )
    clusters_announce()


def _reject_deployed(cluster: Cluster) -> None:
    if cluster.pk and Deployment.objects.filter(cluster=cluster.pk).exists():
        raise InvalidInputError("", "the portal runs this cluster: change or delete its deployment instead")


def cluster_fields(cluster: Cluster) -> dict[str, Any]:
    """Return what people edit, without secrets."""
    return {name: getattr(cluster, name) for name in EDITABLE}


def _endpoints(urls: Any, adapter: Adapter) -> list[str]:
    if not isinstance(urls, list) or not 1 <= len(urls) <= ENDPOINTS_MAX:
        raise InvalidInputError("endpoints", f"must be 1 to {ENDPOINTS_MAX} addresses")
    return list(dict.fromkeys(_endpoint(url, adapter) for url in urls))


def _endpoint(url: Any, adapter: Adapter) -> str:
    """Return an address as URL with its port; OVSDB's own ``ssl:10.0.0.1:6641`` is understood too."""
    try:
        parts = urlsplit(re.sub("^(tcp|ssl):(?!//)", r"\1://", str(url).rstrip("/")))
        is_good = parts.scheme in adapter.schemes and parts.hostname and parts.port != 0
    except ValueError:  # a port beyond 65535, half an IPv6 address
        is_good = False
    if (
        not is_good
        or parts.username
        or parts.path
        or parts.query
        or len(str(url)) > 300
        or not str(url).isprintable()
    ):
        raise InvalidInputError(
            "endpoints",
            f"must be like {adapter.schemes[1]}://10.0.0.1:{adapter.port}, with nothing after the port",
        )
    return parts.geturl() if parts.port else f"{parts.scheme}://{parts.netloc.rstrip(':')}:{adapter.port}"


@transaction.atomic
def cluster_readings_forget(cluster: Cluster) -> None:
    """Forget the members and the ID of a cluster, so that the next reading finds them again."""
    Cluster.objects.filter(pk=cluster.pk).update(reported_id="", relays=[])
    cluster.members.all().delete()
    cluster.reports.all().delete()
    devices_mark(devices_of(cluster))


def _forget(cluster: Cluster) -> None:
    cluster_readings_forget(cluster)
    alarms_clear_where(about=f"cluster:{cluster.pk}")
    blank: dict[str, Any] = {
        "read_at": None,
        "problems": {},
        "leader": "",
        "leader_term": None,
        "leader_since": None,
        "automatic": [],
        "last_repair": {},
    }
    Cluster.objects.filter(pk=cluster.pk).update(**blank)


def clusters_announce() -> None:
    """Tell the page, after the commit, that something changed."""
    transaction.on_commit(lambda: publish("clusters", "changed", {}), robust=True)
