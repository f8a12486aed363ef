"""The built-in catalogue, and sample chains for the demo. Safe to repeat: what people changed stays."""

from collections.abc import Mapping
from datetime import timedelta
from typing import Any

from django.db.models import QuerySet
from django.utils import timezone

from apps.chains.engine.nfs.declaration import declaration_of
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.definition import definition_parse
from apps.chains.formats.plan_json import profile_to_json, service_to_json
from apps.chains.models import Chain, NfType
from apps.chains.selectors.devices import devices_with_role
from apps.chains.services.attachments import attachment_save
from apps.chains.services.calibration import tried_now
from apps.chains.services.chains import chain_create
from apps.chains.services.nf_types import profiles_follow
from apps.chains.services.plans import plan_make
from apps.chains.services.split_demo import has_suricata
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.lab.demo_wiring import SERVER_ADDRESS
from nfvportal.portal.inventory.answers import answers_of
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.seeds import seed_once
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.services import job_start

Functions = tuple[tuple[str, str, dict[str, Any]], ...]

# Addresses of the published mix: its most frequent servers are 192.168.0.1 and following.
BALANCER: dict[str, Any] = {
    "vip": "192.168.0.1",
    "backends": [{"address": "192.168.100.11"}, {"address": "192.168.100.12"}],
}

EDGE: dict[str, Any] = {
    "default": "allow",
    "rules": [
        {"action": "deny", "proto": "tcp", "dst_port": [23]},
        {"action": "deny", "src": "203.0.113.0/24"},
    ],
}
OPEN: dict[str, Any] = {"default": "allow"}
SIGNATURES: dict[str, Any] = {"signatures": [{"name": "passwd", "pattern": "/etc/passwd"}]}

# TABLE: sample chains: name, title, (name, type, settings) of each network function.
CHAINS: tuple[tuple[str, str, Functions], ...] = (
    (
        "north-south",
        "Data centre, north to south",
        (
            ("edge-firewall", "firewall", EDGE),
            ("monitor", "monitor", {}),
            ("load-balancer", "load_balancer", BALANCER),
            ("app-firewall", "firewall", OPEN),
        ),
    ),
    (
        "web-filter",
        "Filtered web access",
        (
            ("url-filter", "url_filter", {"blocked": ["example.org/private"]}),
            ("monitor", "monitor", {}),
            ("firewall", "firewall", EDGE),
            ("load-balancer", "load_balancer", BALANCER),
        ),
    ),
    (
        "east-west",
        "Data centre, east to west",
        (
            ("firewall", "firewall", EDGE),
            ("ids", "ids", SIGNATURES),
            ("dpi", "dpi", SIGNATURES),
            ("load-balancer", "load_balancer", BALANCER),
        ),
    ),
)
RATE_PPS = 200.0
SLO_P99_MS = 20.0

# The two lookups stand for queries to another machine. They, and the payload inspection, can run in parallel.
LOOKUP: dict[str, Any] = {"wait_us": 1000}
INSPECTION: Functions = (
    ("firewall", "firewall", EDGE),
    ("ids", "ids", SIGNATURES),
    ("reputation-lookup", "waiter", LOOKUP),
    ("policy-lookup", "waiter", LOOKUP),
)
HYBRID, SEQUENTIAL = "inspection", "inspection-sequential"
# TABLE: the chains that the topology ``demo`` deploys: name -> title, clients. Each gets about a sixth of the packets.
LIVE_CHAINS = {
    HYBRID: ("Example with sleeping NFs, hybrid", "10.1.128.0/18"),
    SEQUENTIAL: ("Example with sleeping NFs, sequential", "10.1.64.0/18"),
}
# The main chain, where Suricata is installed. Its first rule set is on trial, and only alerts.
SURICATAS = "dual-suricata"
TWO_RULE_SETS: Functions = (
    ("firewall", "firewall", EDGE),
    (
        "trial-rules",
        "suricata_inline_ids",
        {"rules": 'alert tcp any any -> any any (msg:"Shadow file"; content:"/etc/shadow"; sid:1000001;)'},
    ),
    (
        "enforced-rules",
        "suricata_ips",
        {"rules": 'drop tcp any any -> any any (msg:"Password file"; content:"/etc/passwd"; sid:1000002;)'},
    ),
)
# The rate changes whenever a page opens or closes, and a new plan would make the baseline hybrid.
LIVE_SETTINGS: dict[str, Any] = {"rate_pps": 175.0, "slo_p99_ms": 50.0, "replan": "off"}
# Where a trial fails, the catalogue's service times have to do.
TRIAL_TIMEOUT = timedelta(seconds=45)
APPLY_ATTEMPTS_MAX = 3


def seed_demo() -> None:
    """Add the catalogue, and each sample chain once. None of them is applied."""
    catalogue_seed()
    for name, title, nfs in CHAINS:
        _chain_seed(name, title, nfs, {"rate_pps": RATE_PPS, "slo_p99_ms": SLO_P99_MS})


def demo_setup() -> bool:
    """Deploy the demo's chains once the devices are ready; return whether that is done."""
    classifier = devices_with_role(CLASSIFIER_ROLE).filter(name="dc-classifier").first()
    if classifier and seed_once("chains.attachment:dc-classifier"):
        attachment_save(
            point=attachment_of(classifier), fields={"server_prefixes": [SERVER_ADDRESS]}, actor=None
        )
    for name, (title, clients) in LIVE_CHAINS.items():
        _chain_seed(name, title, INSPECTION, {**LIVE_SETTINGS, "match": {"src": clients}})
    if has_suricata():
        settings = {**LIVE_SETTINGS, "match": {"src": "10.1.192.0/18"}}
        _chain_seed(SURICATAS, "Two Suricata rule sets in parallel", TWO_RULE_SETS, settings)
    untouched = Chain.objects.filter(name__in=[*LIVE_CHAINS, SURICATAS], version=1, updated_by="")
    waiting = [chain for chain in untouched if _needs_deployment(chain)]
    if waiting and _are_devices_ready():
        for chain in waiting:
            if not _apply_jobs(chain).filter(finished_at=None).exists():
                plan = plan_make(chain=chain, reason="demo", is_sequential=chain.name == SEQUENTIAL)
                params = {"plan": plan.pk, "reason": "demo", "chain": chain.name}
                job_start(kind="chains.apply", params=params, user=None)
    return not waiting


def _chain_seed(name: str, title: str, nfs: Functions, settings: Mapping[str, Any]) -> None:
    if seed_once(f"chains.chain:{name}") and not Chain.objects.filter(name=name).exists():
        # The demo's generator sends no MPTCP, and reassembly would blur what parallelism gains.
        options = {"is_mptcp_aware": False} if name in (*LIVE_CHAINS, SURICATAS) else {}
        rows = [{"name": nf, "type": type_, "params": params, **options} for nf, type_, params in nfs]
        body = {"name": name, "title": title, "nfs": rows, **settings}
        chain_create(definition=definition_parse(body), actor=None, note="sample")


def _apply_jobs(chain: Chain) -> QuerySet[Job]:
    return Job.objects.filter(kind="chains.apply", params__chain=chain.name, created_at__gte=chain.created_at)


def _needs_deployment(chain: Chain) -> bool:
    """Whether a chain was never live, no user has cancelled its deployment, and attempts are left."""
    states = list(_apply_jobs(chain).values_list("state", flat=True))
    was_live = chain.deployments.exclude(live_at=None).exists()
    return (
        not was_live
        and JobState.CANCELLED not in states
        and states.count(JobState.FAILED) < APPLY_ATTEMPTS_MAX
    )


def _are_devices_ready() -> bool:
    """Whether the classifier and the servers run, so their kernels are compiled, and a trial has given real costs."""
    roles = [CLASSIFIER_ROLE, SERVER_ROLE]
    devices = Device.objects.filter(roles__has_any_keys=roles, name__startswith="dc-")
    answers = answers_of(devices.values_list("pk", flat=True), roles)
    if {answer.role for answer in answers} != set(roles) or not all(answer.is_applied for answer in answers):
        return False
    overdue = timezone.now() - TRIAL_TIMEOUT
    return bool(tried_now().figures) or all(answer.since and answer.since < overdue for answer in answers)


def catalogue_seed() -> None:
    """Put the built-in types in; a type that nobody changed follows the engine's catalogue."""
    for slug, fields in builtin_types().items():
        row, is_new = NfType.objects.get_or_create(slug=slug, defaults={**fields, "is_builtin": True})
        if not is_new and row.is_builtin and row.version == 1:
            NfType.objects.filter(pk=row.pk).update(**fields)
    for slug, shipped in shipped_types().items():
        if shipped.parameters:
            NfType.objects.filter(implementation=slug).update(declaration=declaration_of(shipped))
    profiles_follow(NfType.objects.exclude(declaration=""))


def builtin_types() -> dict[str, dict[str, Any]]:
    """Return the editable fields of the built-in types as they are shipped, by slug."""
    return {
        slug: {
            "title": built_in.title,
            "description": built_in.description,
            "profile": profile_to_json(built_in.profile),
            "service": service_to_json(built_in.service),
            "provenance": built_in.provenance,
            "implementation": built_in.implementation,
        }
        for slug, built_in in shipped_types().items()
    }
