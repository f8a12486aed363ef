"""Between rows and the engine's values: the one file that knows both."""

from collections.abc import Iterable, Mapping
from dataclasses import fields, replace
from typing import Any, Final, cast

from apps.chains.engine.analysis.overlap import Rewriting, Rule
from apps.chains.engine.appliances import IMPLEMENTATIONS, ROUTER, TWO_SIDED, as_planned
from apps.chains.engine.chain import Chain as EngineChain
from apps.chains.engine.chain import NfInstance, Server
from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Node
from apps.chains.engine.nfs.shipped import shipped_attachment, shipped_types
from apps.chains.engine.plane.compile import CLASSIFIER, compile_plan
from apps.chains.engine.plane.operators import OperatorTable
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.engine.profiles import Flag
from apps.chains.engine.streams.profile import with_reassembly
from apps.chains.formats.definition import Definition, KnownType, chain_of
from apps.chains.formats.device_spec import ApplianceSpec
from apps.chains.formats.named_params import Networks, groups_in, networks_named, resolved_params
from apps.chains.formats.plan_json import (
    chain_from_json,
    node_from_json,
    profile_parse,
    profile_to_json,
    service_from_json,
)
from apps.chains.models import Appliance, Chain, ChainRevision, Deployment, NfType, Plan
from nfvportal.common.inputs.records import read_record
from nfvportal.portal.accounts.sealing import with_open_secrets, without_secrets
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.inventory.site_networks import network_prefixes, resolver_addresses
from nfvportal.portal.lists.groups import groups_named

FABRIC: Final = "fabric"
# What a server offers when its agent does not say.
CORES_DEFAULT = 2.0
LINK_BPS_DEFAULT = 10e9


def known_type_of(row: NfType) -> KnownType:
    """Return what the engine needs of a catalogue row."""
    profile, declared = profile_parse("profile", row.profile), row.declared.get("attachment")
    attachment = shipped_attachment(row.implementation) or (
        declared if declared in ("passive", "inline", TWO_SIDED) else ""
    )
    if row.implementation in IMPLEMENTATIONS:
        profile, attachment = as_planned(row.implementation, profile)
    service = service_from_json("service", row.service)
    return KnownType(profile, service, row.implementation, attachment, row.declared.get("parameters"))


def known_types(rows: Iterable[NfType]) -> dict[str, KnownType]:
    """Return catalogue rows by slug, as the engine needs them."""
    return {row.slug: known_type_of(row) for row in rows}


def appliance_spec(row: Appliance) -> ApplianceSpec:
    """Return an instance as its server gets it. Raises ``InvalidInputError``."""
    values = {field.name: getattr(row, field.name) for field in fields(ApplianceSpec)}
    return read_record(
        ApplianceSpec, "", {name: value for name, value in values.items() if value is not None}
    )


def declared_profile(row: NfType) -> dict[str, Any] | None:
    """Return the profile that a type's package or installed manifest declares; ``None`` for other types."""
    if not row.declaration or row.implementation in shipped_types() or row.implementation in IMPLEMENTATIONS:
        return None
    return dict(profile_to_json(profile_parse("profile", row.declared["profile"])))


def as_declared(nf: NfInstance, row: NfType | None) -> NfInstance:
    """Return an NF of a plan with the profile that its code declares now, if it declares one."""
    if row is None or (declared := declared_profile(row)) is None:
        return nf
    own = profile_parse("profile", declared)
    return replace(nf, profile=with_reassembly("is_mptcp_aware", own) if nf.is_mptcp_aware else own)


def engine_chain(definition: Mapping[str, object], types: Iterable[NfType]) -> EngineChain:
    """Return a definition as the planner takes it.

    Raises:
        InvalidInputError: a type is not in the catalogue.
    """
    return chain_of(cast(Definition, definition), known_types(types))


def definition_of(row: Chain | ChainRevision) -> Definition:
    """Return a stored chain as its operator wrote it, secrets included: for the planner and for devices."""
    return cast(Definition, with_open_secrets(row.definition))


def definition_shown(row: Chain | ChainRevision) -> Definition:
    """Return a stored chain as anybody may read it."""
    return cast(Definition, without_secrets(row.definition))


def planned_chain(plan: Plan) -> EngineChain:
    """Return the chain with the profiles and times that a plan was made from."""
    return chain_from_json(with_open_secrets(plan.inputs))


def rule_of(chain: Chain, plan: Plan) -> Rule:
    """Return which packets a plan takes: as it was made, not as the chain is drawn meanwhile.

    It reads ``chain.managed``; select that with the chain. A plan from before 0.13 follows the chain's ``skips``.
    """
    content, managed = plan.content, getattr(chain, "managed", None)
    return Rule(
        chain.name,
        content.get("match", {}),
        content.get("priority", 0),
        chain.path or PATH_MAX // 2,  # the highest number of a chain
        is_managed=managed is not None,
        skips_site_chain=managed is not None and managed.skips_site_chain,
        site_networks=networks_at(plan) if "networks" in content.get("match", {}) else {},
        skips=content.get("skips", chain.definition.get("skips", ())),
        copy_of=chain.definition.get("copy_of", ""),
        rewrites=_rewriting_of(plan.inputs.get("nfs", ())),
    )


def _rewriting_of(nfs: Iterable[Mapping[str, Any]]) -> Rewriting:
    """The profile of a proxy or an appliance permits anything, but only a router may change addresses."""
    opaque = []
    for nf in nfs:
        if Flag.TERMINATES.value in nf["profile"]["flags"]:
            opaque.append(nf["type"])
        elif {Field.IP_SRC.value, Field.IP_DST.value} & set(nf["profile"]["writes"]):
            return Rewriting.ADDRESSES
    if not opaque:
        return Rewriting.NOTHING
    has_router = NfType.objects.filter(slug__in=opaque, implementation=ROUTER).exists()
    return Rewriting.ADDRESSES if has_router else Rewriting.CONNECTIONS


def named_networks(chain: EngineChain, types: Mapping[str, str]) -> set[str]:
    """Return the networks that the parameters of a chain's NFs name. ``types``: implementations by slug."""
    return {name for nf in chain.nfs for name in networks_named(types.get(nf.type, ""), nf.params)}


def with_plain_params(chain: EngineChain, plan: Plan, types: Mapping[str, str]) -> EngineChain:
    """Return a plan's chain with the parameters that its NFs get: with today's prefixes in place of names."""
    groups = groups_named({each for nf in chain.nfs for each in groups_in(types.get(nf.type, ""), nf.params)})
    networks: Networks = {**groups, **(networks_at(plan) if named_networks(chain, types) else {})}
    classifier = _classifier_at(plan) if any(types.get(nf.type) == "firewall" for nf in chain.nfs) else None
    resolvers = resolver_addresses(classifier) if classifier else []
    nfs = []
    for nf in chain.nfs:
        added = {"resolvers": resolvers} if resolvers and types.get(nf.type) == "firewall" else {}
        nfs.append(replace(nf, params=resolved_params(types.get(nf.type, ""), nf.params, networks) | added))
    return replace(chain, nfs=tuple(nfs))


def networks_at(plan: Plan) -> dict[str, list[str]]:
    """Return the networks at a plan's attachment point."""
    return network_prefixes(device) if (device := _classifier_at(plan)) else {}


def _classifier_at(plan: Plan) -> Device | None:
    """An installed plan knows its device also after a rename."""
    ids = Deployment.objects.filter(plan=plan, is_installed=True).values_list("device_ids", flat=True).first()
    return Device.objects.filter(
        **{"pk": ids[CLASSIFIER]} if ids else {"name": plan.content.get("attachment", "")}
    ).first()


def planned_root(plan: Plan) -> Node:
    """Return a plan's hybrid chain; of several routes the first."""
    return node_from_json(plan.content["root"])


def planned_routes(plan: Plan) -> list[tuple[Node, float]]:
    """Return the hybrid chain of each route, and its packets per second."""
    routes = (plan.content.get("split") or {"routes": [{**plan.content, **plan.inputs}]})["routes"]
    return [(node_from_json(route["root"]), route["rate_pps"]) for route in routes]


def instance_name(chain: str, nf: str, route: int) -> str:
    """Return what servers call an NF's instance on a route."""
    return f"{chain}/{nf}{f'.{route + 1}' if route else ''}"


def planned_table(plan: Plan) -> OperatorTable:
    """Return what devices do with packets."""
    return compile_plan(planned_chain(plan), *(root for root, _ in planned_routes(plan)))


def server_of(device: Device, links: Iterable[Link]) -> Server:
    """Return a device as the planner takes it. Of its ``links``, only that of the fabric interface carries chains."""
    told = device.capabilities.get("cores")
    is_number = isinstance(told, int | float) and not isinstance(told, bool) and 0 < told <= 4096
    rates = [
        link.capacity_bps
        for link in links
        if any(end.device_id == device.pk and end.name == FABRIC for end in (link.a, link.b))
    ]
    return Server(
        device.name, float(told) if is_number else CORES_DEFAULT, float(min(rates, default=LINK_BPS_DEFAULT))
    )
