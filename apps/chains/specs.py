"""What classifiers, servers and switches shall do: functions of the deployments that are installed.

See ``inventory/desired.py`` for who calls them. Operator tables name servers as they were called when the plan was
made; a deployment knows which devices those are (``device_ids``), so a device may be renamed under way.
"""

import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from apps.chains.coverage import coverage_of, mode_of
from apps.chains.engine.analysis.pairs import decrements_ttl
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.chain import Chain as EngineChain
from apps.chains.engine.chain import NfInstance
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.directions import device_params
from apps.chains.engine.nfs.registry import MAKERS, may_reply
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.engine.plane.addresses import addresses_of
from apps.chains.engine.plane.bulk import bulk_to_json
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import Operator, OperatorTable
from apps.chains.engine.plane.return_path import (
    Running,
    functions_back,
    replies_to,
    return_number,
    return_table,
)
from apps.chains.engine.plane.segments import port_numbers
from apps.chains.engine.plane.stages import obstacle_of
from apps.chains.engine.plane.steering import groups_of, switch_groups
from apps.chains.engine.profiles import ActionProfile
from apps.chains.engine.streams.profile import reassembly_to_json
from apps.chains.formats.device_spec import (
    ApplianceSpec,
    ClassifierSpec,
    LocalFabricSpec,
    NfSpec,
    PathSpec,
    RuleSpec,
    ServerSpec,
    SplitSpec,
    Trace,
    mac_of,
)
from apps.chains.formats.path_layout import Layout, layout_of
from apps.chains.formats.plan_json import profile_to_json
from apps.chains.formats.websites import URL_FILTER
from apps.chains.home_networks import HomeNetworks
from apps.chains.mapping import FABRIC as FABRIC
from apps.chains.mapping import (
    instance_name,
    planned_chain,
    planned_routes,
    planned_table,
    rule_of,
    with_plain_params,
)
from apps.chains.models import AttachmentMode, AttachmentPoint, Chain, Deployment, NfType, Plan, ServerReport
from apps.chains.resolver_traffic import resolver_ingress
from apps.chains.rule_specs import RuleParameters
from apps.chains.split_specs import pool_params, split_spec
from apps.chains.store_specs import store_views
from nfvportal.common.inputs.records import read_record, write_record
from nfvportal.portal.demo.demo import is_demo, is_traffic_heavy
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.selectors import links_of
from nfvportal.portal.inventory.standby import active_ids
from nfvportal.portal.lists.selectors import current_digests

CLASSIFIER_ROLE: Final = "chains.classifier"
SERVER_ROLE: Final = "chains.server"
SWITCH_ROLE: Final = "chains.switch"
SURICATA_ROLE: Final = "chains.suricata"
# Far above what a busy server needs: it only ends the wait for what was lost.
TIMEOUT_US: Final = 1_000_000

# TABLE: who sends and who receives in the demo, by the names of the lab's devices.
TRAFFIC: dict[str, dict[str, Any]] = {
    "dc-generator": {"part": "sender", "interface": "lan0", "rate_pps": 200.0, "seed": 1},
    "dc-sink": {"part": "receiver", "interface": "lan0"},
}
# The sender's rate in the topology ``demo``, while it is watched and while it is not.
DEMO_HEAVY_PPS, DEMO_TRICKLE_PPS = 1000.0, 30.0
# The lab's servers share one machine, so in the demo one of them measures it.
DEMO_TRIAL_SERVER: Final = "dc-server-1"


@dataclass(frozen=True, slots=True)
class Fabric:
    """Where devices are on the fabric.

    Args:
        macs: device id -> address.
        ports: device id -> port of the switch; empty unless there is exactly one switch.
        combined: id -> name of the devices that are both classifier and server.
    """

    macs: Mapping[int, str]
    ports: Mapping[int, str]
    combined: Mapping[int, str]

    def mac_of(self, name: str, device_id: int) -> str | None:
        """Return the address of a device under the name that an operator table gives it."""
        if device_id in self.combined:
            return _virtual_mac(
                self.combined[device_id], CLASSIFIER_ROLE if name == CLASSIFIER else SERVER_ROLE
            )
        return self.macs.get(device_id)

    def replicates(self, deployment: Deployment) -> bool:
        """Whether one switch joins all devices of a deployment, and so can copy its frames."""
        ids = set(deployment.device_ids.values())
        return ids <= self.ports.keys() and ids.isdisjoint(self.combined)


@dataclass(frozen=True, slots=True)
class Installed:
    """One direction of a deployment as devices need it. ``path``: its number on the wire."""

    chain: Chain
    deployment: Deployment
    path: int
    layout: Layout
    names: tuple[str, ...]
    nfs: tuple[dict[str, Any], ...]
    split: SplitSpec | None
    is_return: bool = False

    @property
    def table(self) -> OperatorTable:
        """Its operators, cut into segments."""
        return self.layout.table

    def name_of(self, server: Device) -> str:
        """Return what the operator table calls one of its servers."""
        ids: dict[str, int] = self.deployment.device_ids
        return next(name for name, pk in ids.items() if pk == server.pk and name != CLASSIFIER)


def attachment_of(classifier: Device) -> AttachmentPoint:
    """Return a classifier's attachment point: the stored one, or the defaults."""
    stored: AttachmentPoint | None = getattr(classifier, "attachment_point", None)
    return stored or AttachmentPoint(device=classifier)


def is_combined(device: Device) -> bool:
    """Whether a device is both a classifier and a chain server."""
    return CLASSIFIER_ROLE in device.all_roles and SERVER_ROLE in device.all_roles


def classifier_spec(device: Device) -> dict[str, Any]:
    """Return the spec of ``chains.classifier``; packets of no chain pass it as they are."""
    principal = device.principal(CLASSIFIER_ROLE)
    rows = _installed(
        Deployment.objects.filter(is_installed=True, device_ids__classifier=principal.pk), device
    )
    fabric = _fabric(rows)
    active = [row for row in rows if row.deployment.is_active]
    live = {row.chain: row.deployment.plan for row in active}
    types = dict(NfType.objects.values_list("slug", "implementation"))
    rules, return_rules = rule_specs(live, types)
    point = attachment_of(principal)
    addresses = tuple(one for row in active for one in addresses_of(row.path, row.nfs))
    traced = next((row.chain for row in active if row.chain.trace_nonce), None)
    spec = ClassifierSpec(
        **_fabric_spec(device, CLASSIFIER_ROLE),
        **_attachment_spec(point),
        rules=rules,
        return_rules=return_rules,
        paths=tuple(
            replace(
                _path_spec(row, fabric, device),
                obstacle=_obstacle(row, point),
                **bulk_to_json(row.table, row.nfs, offloads_flows=point.offloads_flows),
            )
            for row in rows
        ),
        active={row.path: row.deployment.epoch for row in active},
        addresses=addresses,
        resolver_ingress=resolver_ingress(point, live, types),
        has_standby=mode_of(point) == AttachmentMode.ROUTED
        and Device.objects.filter(standby_for=principal).exists(),
        trace=Trace(traced.path or 0, traced.trace_nonce) if traced else None,
    )
    return write_record(spec)


def _obstacle(row: Installed, point: AttachmentPoint) -> str:
    """Return why a chain's packets must pass user space."""
    if row.is_return:
        return ""
    if not point.offloads_flows:
        return "flow offload is off at the attachment point"
    index, cause = obstacle_of(planned_table(row.deployment.plan), row.nfs, local_server(row.deployment))
    return cause if index is None else f"{row.names[index]} {cause}"


def rule_specs(
    plans: Mapping[Chain, Plan], types: Mapping[str, str]
) -> tuple[tuple[RuleSpec, ...], tuple[RuleSpec, ...]]:
    """Return the rules and the return rules of the plans at a classifier. ``types``: implementations by slug."""
    stack = Stack(rule_of(chain, plan) for chain, plan in plans.items())
    chains = {chain.name: planned_chain(plan) for chain, plan in plans.items()}
    forth: list[RuleSpec] = []
    back: list[RuleSpec] = []
    for rule in stack.rules:
        chain, skips = chains[rule.chain], tuple(other.path for other in stack.skipped_by(rule))
        forth += (RuleSpec(rule.path, part.match, skips) for part in rule.parts)
        running = [Running(types.get(nf.type, ""), nf.params, nf.profile) for nf in chain.nfs]
        path, others = return_number(rule.path), tuple(other.path for other in stack.yielded_to(rule))
        for part in rule.parts if functions_back(chain) else ():
            back += (RuleSpec(path, match, yields_to=others) for match in replies_to(part.match, running))
    return tuple(forth), tuple(back)


def _attachment_spec(point: AttachmentPoint) -> dict[str, Any]:
    """Return the fields of an attachment point."""
    spec: dict[str, Any] = {"ingress": point.lan_interface, "egress": point.wan_interface}
    options = {name: getattr(point, name) for name in ("mode", "on_failure", "propagates_link_state")}
    options["mode"] = mode_of(point)
    if others := coverage_of(point).interfaces[1:]:
        options["other_ingress"] = tuple(others)
    if point.covers_all_networks and options["mode"] == AttachmentMode.ROUTED:
        options["skipped_networks"] = tuple(point.skipped_networks)
    return spec | options if point.pk else spec


def _fabric_spec(device: Device, role: str) -> dict[str, Any]:
    """Return the interface on which a role reaches the fabric; see ``agent/shared/local_fabric.py``."""
    if not is_combined(device):
        return {"fabric": FABRIC}
    parent = FABRIC if device.principal(role).interfaces.filter(name=FABRIC).exists() else ""
    names = {each: f"nfv-{each.rpartition('.')[2]}" for each in (CLASSIFIER_ROLE, SERVER_ROLE)}
    ends = {name: mac_of(name, _virtual_mac(device.name, each)) for each, name in names.items()}
    return {"fabric": names[role], "local_fabric": LocalFabricSpec(ends, parent)}


def _virtual_mac(device: str, role: str) -> str:
    """Return a locally administered address that depends only on the device's name and the role."""
    return (b"\x02" + hashlib.sha256(f"{device} {role}".encode()).digest()[:5]).hex(":")


def server_spec(device: Device) -> dict[str, Any]:
    """Return the spec of ``chains.server``; while no chain needs the server, it measures what plans need.

    A network function is one process for all epochs in which its settings are the same, and keeps its state; with other
    settings it is another row, and the old process serves the old epoch to its end.
    """
    rows = _installed_on_server(device)
    fabric = _fabric(rows)
    processes: dict[tuple[str, str, str], NfSpec] = {}
    rules = RuleParameters()
    homes = HomeNetworks()
    for row in rows:
        name = row.name_of(device)
        for operator in row.table.operators:
            if operator.nf_index is not None and operator.server == name:
                nf = _nf_spec(row, operator.nf_index, operator.route)
                if nf.type not in MAKERS:
                    nf = replace(nf, params=rules.of(row.chain, nf.type, nf.params))
                    nf = replace(nf, params=homes.of(row.deployment, nf.type, nf.params))
                key = (
                    nf.instance,
                    nf.type,
                    json.dumps([nf.params, nf.reassembly, nf.port, repr(nf.appliances)], sort_keys=True),
                )
                if known := processes.get(key):
                    indexes = {**known.indexes, **nf.indexes}
                    nf = replace(nf, indexes=indexes, return_path=nf.return_path or known.return_path)
                processes[key] = nf
    spec = ServerSpec(
        **_fabric_spec(device, SERVER_ROLE),
        paths=tuple(_path_spec(row, fabric, device) for row in rows),
        nfs=tuple(processes[key] for key in sorted(processes)),
        views=_views(
            device.principal(SERVER_ROLE), [write_record(nf) for nf in processes.values() if nf.is_plugin]
        ),
        lists=current_digests(
            {
                name
                for nf in processes.values()
                if nf.type == URL_FILTER
                for name in nf.params.get("lists", ())
            }
        ),
        has_trials=(not is_demo() and SERVER_ROLE not in device.inherited_roles)
        or device.name == DEMO_TRIAL_SERVER,
    )
    return write_record(spec)


def _views(device: Device, nfs: Sequence[Mapping[str, Any]]) -> dict[str, Any] | None:
    """Return the results of these NFs' views, see ``services/nf_views.py``, and the credentials of their stores."""
    instances = {nf["instance"] for nf in nfs}
    stored = (
        ServerReport.objects.filter(device=device).values_list("views", flat=True).first()
        if instances
        else None
    )
    views = {instance: rows for instance, rows in (stored or {}).items() if instance in instances}
    for instance, rows in store_views(nfs).items():
        views[instance] = views.get(instance, {}) | rows
    return views or None


def switch_spec(device: Device) -> dict[str, Any]:
    """Return the spec of ``chains.switch``: which frames it copies to which ports; with two switches, none."""
    rows = _installed(Deployment.objects.filter(is_installed=True), device)
    fabric = _fabric(rows)
    groups: dict[str, list[str]] = {}
    for row in (row for row in rows if fabric.replicates(row.deployment)):
        named = {name: fabric.ports[pk] for name, pk in row.deployment.device_ids.items()}
        found = groups_of(row.table, row.path, row.deployment.epoch)
        groups |= {mac: list(members) for mac, members in switch_groups(found, named).items()}
    return {"groups": groups}


def suricata_spec(device: Device) -> dict[str, Any]:
    """Return the spec of ``chains.suricata``, which has no settings."""
    return {}


def traffic_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``chains.traffic``, for the devices of the demo."""
    spec = TRAFFIC.get(device.name)
    if spec is None or spec["part"] != "sender" or not is_demo():
        return spec
    return {**spec, "rate_pps": DEMO_HEAVY_PPS if is_traffic_heavy("chains.traffic") else DEMO_TRICKLE_PPS}


def servers_of(table: OperatorTable) -> set[str]:
    """Return the servers of an operator table, without the classifier."""
    return {operator.server for operator in table.operators} - {CLASSIFIER}


def _installed_on_server(device: Device) -> list[Installed]:
    """Return the deployments that run NFs on a device, by path and epoch."""
    held = Deployment.objects.filter(is_installed=True).values_list("pk", "device_ids")
    principal = device.principal(SERVER_ROLE)
    own = [pk for pk, ids in held if any(principal.pk == ids[name] for name in ids.keys() - {CLASSIFIER})]
    return _installed(Deployment.objects.filter(pk__in=own), device)


def _installed(rows: Any, device: Device) -> list[Installed]:
    """Return deployments as a machine sees them: itself in its principal's place, and the active machines of others."""
    types = dict(NfType.objects.values_list("slug", "implementation"))
    ordered = rows.select_related("chain__managed", "plan").order_by("chain__path", "epoch")
    machines = active_ids({pk for row in ordered for pk in row.device_ids.values()}, CLASSIFIER_ROLE)
    machines[device.principal(CLASSIFIER_ROLE).pk] = device.pk
    for row in ordered:
        row.device_ids = {name: machines[pk] for name, pk in row.device_ids.items()}
    steers = bool(ordered) and steers_in_kernel(device)
    return [one for row in ordered for one in _directions(row, types, local_server(row) if steers else "")]


def steers_in_kernel(device: Device) -> bool:
    """Whether a machine's kernel steers packets through the NFs on it; see ``plane/stages``."""
    return is_combined(device) and attachment_of(device.principal(CLASSIFIER_ROLE)).offloads_flows


def local_server(row: Deployment) -> str:
    """Return the server of a deployment that is its classifier's machine; empty if none is."""
    ids: dict[str, int] = row.device_ids
    return next((name for name, pk in ids.items() if name != CLASSIFIER and pk == ids[CLASSIFIER]), "")


def nf_settings(
    chain: EngineChain, appliances: Mapping[str, Any], types: Mapping[str, str]
) -> tuple[dict[str, Any], ...]:
    """Return what the specs of a chain's NFs and paths are made of. ``types``: implementations by slug."""
    ports = port_numbers(chain, appliances)
    return tuple(
        _nf_settings(nf, types.get(nf.type, ""), appliances.get(nf.name, ()))
        | reassembly_to_json(nf)
        | {"port": ports.get(index, 0), "attachment": nf.attachment}
        for index, nf in enumerate(chain.nfs)
    )


def _directions(row: Deployment, types: Mapping[str, str], local: str) -> Iterator[Installed]:
    """Yield a deployment's way there, and its way back if it has one. ``local``: as for ``layout_of``."""
    chain, path = planned_chain(row.plan), row.chain.path or 0
    nfs = nf_settings(with_plain_params(chain, row.plan, types), row.appliances, types)
    names = tuple(nf.name for nf in chain.nfs)
    forward = planned_table(row.plan)
    split = split_spec(row.plan, chain)
    there = Installed(row.chain, row, path, layout_of(forward, forward, nfs, local), names, nfs, split)
    yield there
    if table := return_table(chain, *(root for root, _ in planned_routes(row.plan))):
        layout = layout_of(table, forward, nfs, local)
        yield replace(there, path=return_number(path), layout=layout, is_return=True)


def _nf_settings(nf: NfInstance, implementation: str, instances: Sequence[object]) -> dict[str, Any]:
    settings: dict[str, Any] = {
        "type": implementation,
        "params": device_params(implementation, nf.params),
        "writes": writes_checked(nf.profile),
    }
    if instances:
        settings["appliances"] = tuple(read_record(ApplianceSpec, "", one) for one in instances)
    elif implementation and implementation not in shipped_types():
        settings |= {"is_plugin": True, "may_drop": nf.profile.drops, "profile": profile_to_json(nf.profile)}
    if may_reply(implementation, nf):
        settings["may_reply"] = True
    return settings


def _fabric(rows: Sequence[Installed]) -> Fabric:
    """Return where the devices of some deployments are, by the inventory's interfaces and links."""
    devices = {pk for row in rows for pk in row.deployment.device_ids.values()}
    ends = Interface.objects.filter(name=FABRIC, device__in=devices).exclude(mac="")
    macs = dict(ends.values_list("device_id", "mac"))
    switches = list(Device.objects.filter(roles__contains=[SWITCH_ROLE]).values_list("pk", flat=True)[:2])
    combined = filter(
        is_combined, Device.objects.filter(pk__in=devices).only("name", "roles", "inherited_roles")
    )
    ports = _ports(switches[0]) if len(switches) == 1 else {}
    return Fabric(macs, ports, {each.pk: each.name for each in combined})


def _ports(switch_id: int) -> dict[int, str]:
    """Return the switch's port towards each device of the fabric."""
    links = links_of(switch_id)
    ends = [(row.a, row.b) if row.a.device_id == switch_id else (row.b, row.a) for row in links]
    return {end.device_id: port.name for port, end in ends if end.name == FABRIC}


def _nf_spec(row: Installed, index: int, route: int) -> NfSpec:
    settings = {
        name: value for name, value in row.nfs[index].items() if name not in ("may_reply", "attachment")
    }
    if settings["type"] == "nat":
        settings["params"] = settings["params"] | pool_params(row.split, route, len(row.table.entries))
    return NfSpec(
        instance_name(row.chain.name, row.names[index], route),
        path=row.chain.path or 0,
        indexes={row.deployment.epoch: index},
        return_path=row.path if row.is_return else 0,
        route=route,
        is_steered=index in row.layout.steered_nfs and "appliances" in settings,
        **settings,
    )


def writes_checked(profile: ActionProfile) -> list[str]:
    """Return what a network function may write: its process looks whether it keeps to that."""
    may = profile.writes | ({Field.IP_TTL} if decrements_ttl(profile) else set())
    return [field.value for field in Field if field in may]


def _path_spec(row: Installed, fabric: Fabric, device: Device) -> PathSpec:
    """Return one epoch of one path for a device, with the addresses of everybody who takes part."""
    names = _names(row, device)
    macs = {names[name]: fabric.mac_of(name, pk) for name, pk in row.deployment.device_ids.items()}
    groups = groups_of(row.table, row.path, row.deployment.epoch) if fabric.replicates(row.deployment) else ()
    steered = row.layout.steered

    def renamed(operators: Iterable[Operator]) -> tuple[Operator, ...]:
        return tuple(replace(one, server=names[one.server]) for one in operators)

    return PathSpec(
        path=row.path,
        epoch=row.deployment.epoch,
        chain=row.chain.name,
        first=row.table.first,
        operators=renamed(row.table.operators),
        peers={name: mac_of(f"peers.{name}", mac) for name, mac in sorted(macs.items()) if mac},
        groups={group.operator: mac_of("groups", group.mac) for group in groups},
        timeout_us=TIMEOUT_US,
        is_return=row.is_return,
        split=row.split,
        keeps_awake=row.deployment.plan.content.get("keeps_awake", False),
        may_reply=any(nf.get("may_reply") for nf in row.nfs),
        segments=row.layout.segments,
        steered=steered and replace(steered, operators=renamed(steered.operators)),
    )


def _names(row: Installed, device: Device) -> dict[str, str]:
    """Return name in the operator table -> name in the device's spec: an agent knows itself by its own name only."""
    ids = row.deployment.device_ids
    own = device.agent_name or device.name
    names = {name: name if name != own else f"{name}, once" for name in ids}
    return names | {name: own for name, pk in ids.items() if pk == device.pk and name != CLASSIFIER}
