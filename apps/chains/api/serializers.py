"""REST shapes of ``chains``. Bodies are checked by ``formats/definition.py``; the fields here describe them."""

from typing import Any

from rest_framework import serializers

from apps.chains.engine.nfs.settings import PROTOCOLS
from apps.chains.engine.profiles import Flag, StateScope
from apps.chains.events import CHAIN_STATUSES, PACKET_FIELDS, PLAN_KINDS, SLO_STATES
from apps.chains.formats.definition import REPLANS, definition_parse, servers_parse
from apps.chains.formats.form_schema import form_schema
from apps.chains.mapping import definition_shown, known_type_of
from apps.chains.models import Chain, ChainRevision, Deployment, DeploymentStatus, NfType, Plan
from apps.chains.selectors import (
    chain_data,
    chain_rows,
    deployment_data,
    nf_type_data,
    overlaps_of,
    plan_data,
    plan_summary,
)
from apps.chains.services.calibration import comparison_of
from apps.chains.services.nf_types import nf_type_parse
from nfvportal.portal.web.rest.strict import StrictSerializer

STATE_SCOPES = [scope.value for scope in StateScope]
FLAGS = [flag.value for flag in Flag]


class ProfileSerializer(serializers.Serializer[Any]):
    """Action profile: how an NF type uses packets and state."""

    reads = serializers.ListField(child=serializers.ChoiceField(choices=PACKET_FIELDS), required=False)
    writes = serializers.ListField(child=serializers.ChoiceField(choices=PACKET_FIELDS), required=False)
    adds_header = serializers.BooleanField(required=False)
    removes_header = serializers.BooleanField(required=False)
    drops = serializers.BooleanField(required=False)
    drop_reads = serializers.ListField(child=serializers.ChoiceField(choices=PACKET_FIELDS), required=False)
    flags = serializers.ListField(child=serializers.ChoiceField(choices=FLAGS), required=False)
    state = serializers.ChoiceField(choices=STATE_SCOPES, required=False)
    shared_state = serializers.CharField(required=False)


class ServiceSerializer(serializers.Serializer[Any]):
    """Service time per packet: mean in microseconds, squared coefficient of variation."""

    mean_us = serializers.FloatField()
    scv = serializers.FloatField(required=False)
    is_waiting = serializers.BooleanField(required=False)


class NfTypeSerializer(serializers.Serializer[NfType]):
    """A type of network function."""

    slug = serializers.CharField()
    title = serializers.CharField()
    description = serializers.CharField(required=False)
    profile = ProfileSerializer()
    service = ServiceSerializer(required=False)
    provenance = serializers.CharField(required=False)
    implementation = serializers.CharField(required=False)
    parameters = serializers.DictField(
        read_only=True, allow_null=True, help_text="JSON Schema of `params`, if the implementation has one."
    )
    form_schema = serializers.DictField(
        read_only=True,
        allow_null=True,
        help_text="JSON Schema from which the editor builds the form for `params`, also of built-in types.",
    )
    defaults = serializers.DictField(
        read_only=True,
        help_text="The `params` and `is_mptcp_aware` that a new NF gets unless it has its own.",
    )
    queries = serializers.ListField(
        child=serializers.CharField(), read_only=True, help_text="Queries whose results its servers receive."
    )
    is_builtin = serializers.BooleanField(read_only=True)
    can_run = serializers.BooleanField(read_only=True)
    is_for_tests = serializers.BooleanField(
        read_only=True, help_text="It runs, but is of no use for real traffic."
    )
    warning = serializers.CharField(read_only=True, help_text="Why not to rely on this type; usually empty.")
    version = serializers.IntegerField(read_only=True)
    updated_at = serializers.DateTimeField(read_only=True)
    updated_by = serializers.CharField(read_only=True)

    def to_internal_value(self, data: Any) -> Any:
        """Check the body."""
        return nf_type_parse(data, is_partial=self.partial)

    def to_representation(self, instance: NfType) -> dict[str, Any]:
        """Return plain data."""
        data = nf_type_data(instance)
        known = known_type_of(instance)
        return {
            **data,
            "form_schema": form_schema(instance.implementation, data["parameters"]),
            "defaults": {"params": known.default_params, "is_mptcp_aware": known.is_mptcp_aware},
        }


class NfTypeBodySerializer(NfTypeSerializer):
    """A new type of network function; without a profile it may read, write and drop anything."""

    profile = ProfileSerializer(required=False)


class NfSerializer(serializers.Serializer[Any]):
    """One network function of a chain; ``service`` overrides the service time of its type."""

    name = serializers.CharField()
    type = serializers.CharField()
    params = serializers.DictField(required=False)
    service = ServiceSerializer(required=False)
    pinned_server = serializers.CharField(required=False)
    is_state_advisory = serializers.BooleanField(required=False)
    is_mptcp_aware = serializers.BooleanField(
        required=False, help_text="default: on for a type that inspects streams, unless the chain is one-way"
    )


class MatchSerializer(serializers.Serializer[Any]):
    """Selects the chain's packets. An omitted field matches everything."""

    networks = serializers.ListField(
        child=serializers.CharField(),
        required=False,
        help_text="instead of `src`: the site's networks, by name",
    )
    src = serializers.CharField(required=False)
    dst = serializers.CharField(required=False)
    proto = serializers.ChoiceField(choices=list(PROTOCOLS), required=False)
    dst_port = serializers.ListField(child=serializers.IntegerField(), required=False)


class DeploymentSerializer(serializers.Serializer[Deployment]):
    """The deployment of a plan on its devices."""

    id = serializers.IntegerField()
    chain = serializers.CharField()
    plan = serializers.IntegerField()
    chain_version = serializers.IntegerField()
    path = serializers.IntegerField(allow_null=True)
    epoch = serializers.IntegerField()
    status = serializers.ChoiceField(choices=DeploymentStatus.values)
    is_active = serializers.BooleanField()
    servers = serializers.ListField(child=serializers.CharField())
    devices = serializers.DictField(child=serializers.DictField())
    switchover = serializers.DictField(
        help_text="packets held and lost, and time waited, at the epoch change"
    )
    previous = serializers.IntegerField(allow_null=True)
    error = serializers.CharField()
    reason = serializers.CharField()
    created_at = serializers.DateTimeField()
    created_by = serializers.CharField()
    live_at = serializers.DateTimeField(allow_null=True)
    ended_at = serializers.DateTimeField(allow_null=True)

    def to_representation(self, instance: Deployment) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(deployment_data(instance))


class DeploymentDetailSerializer(DeploymentSerializer):
    """A deployment. While it is active, ``comparison`` has its predicted and measured values."""

    comparison = serializers.DictField(allow_null=True)

    def to_representation(self, instance: Deployment) -> dict[str, Any]:
        """Return the same data as the live stream, and the comparison."""
        comparison = comparison_of(instance) if instance.is_active else None
        return {**deployment_data(instance), "comparison": comparison}


class ChainBodySerializer(serializers.Serializer[Any]):
    """The definition of a chain."""

    name = serializers.CharField()
    title = serializers.CharField(required=False)
    nfs = NfSerializer(many=True)
    match = MatchSerializer(required=False)
    rate_pps = serializers.FloatField()
    packet_bytes = serializers.FloatField(required=False)
    slo_p99_ms = serializers.FloatField(required=False, allow_null=True)
    replan = serializers.ChoiceField(choices=REPLANS, required=False)
    fails_over = serializers.BooleanField(
        required=False, help_text="move the chain to other servers when one of its servers is lost"
    )
    priority = serializers.IntegerField(required=False)
    skips = serializers.ListField(
        child=serializers.CharField(),
        required=False,
        help_text="The chains that its traffic does not pass, although they match it.",
    )
    is_one_way = serializers.BooleanField(required=False)
    keeps_awake = serializers.BooleanField(required=False)
    instances = serializers.IntegerField(required=False)
    attachment = serializers.CharField(
        required=False,
        allow_blank=True,
        help_text="the device of the attachment point whose traffic it takes",
    )
    copy_of = serializers.CharField(
        required=False, allow_blank=True, help_text="the chain whose rollouts overwrite this one"
    )

    def to_internal_value(self, data: Any) -> Any:
        """Check the body."""
        return definition_parse(data)


class WhatIfSerializer(ChainBodySerializer):
    """A chain, and the servers to plan it on instead of the available ones."""

    servers = serializers.ListField(child=serializers.DictField(), required=False)

    def to_internal_value(self, data: Any) -> Any:
        """Check the body."""
        chain = dict(data) if isinstance(data, dict) else data
        servers = chain.pop("servers", None) if isinstance(chain, dict) else None
        return {
            "definition": definition_parse(chain),
            "servers": None if servers is None else servers_parse("servers", servers),
        }


class ChainSerializer(ChainBodySerializer):
    """A chain with its version and deployment."""

    id = serializers.IntegerField(read_only=True)
    version = serializers.IntegerField(read_only=True)
    updated_at = serializers.DateTimeField(read_only=True)
    updated_by = serializers.CharField(read_only=True)
    deployment = DeploymentSerializer(read_only=True, allow_null=True)

    def to_representation(self, instance: Chain) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(chain_data(instance))


class ChainRowListSerializer(serializers.ListSerializer[Any]):
    """Reads what all rows of a page need at once."""

    def to_representation(self, data: Any) -> list[Any]:
        """Return what the live stream says of each chain, with its definition."""
        rows = list(data)
        return [{**chain_data(row), **state} for row, state in zip(rows, chain_rows(rows), strict=True)]


class ChainRowSerializer(ChainSerializer):
    """A chain with its status and latest measurements."""

    nf_types = serializers.ListField(child=serializers.CharField(), read_only=True)
    structure = serializers.CharField(
        read_only=True, help_text="the live plan in one line, else the sequence"
    )
    status = serializers.ChoiceField(choices=CHAIN_STATUSES, read_only=True)
    slo_state = serializers.ChoiceField(choices=SLO_STATES, read_only=True)
    alarm_count = serializers.IntegerField(read_only=True, help_text="open alarms")
    at_s = serializers.FloatField(allow_null=True, read_only=True)
    measured_pps = serializers.FloatField(allow_null=True, read_only=True)
    latency_us_p50 = serializers.FloatField(allow_null=True, read_only=True)
    latency_us_p99 = serializers.FloatField(allow_null=True, read_only=True)

    class Meta:
        list_serializer_class = ChainRowListSerializer


class RevisionSerializer(serializers.ModelSerializer[ChainRevision]):
    """One version of a chain."""

    class Meta:
        model = ChainRevision
        fields = ("version", "title", "definition", "note", "created_at", "created_by")

    def to_representation(self, instance: ChainRevision) -> dict[str, Any]:
        """Return the version without its secrets."""
        return {**super().to_representation(instance), "definition": definition_shown(instance)}


class RestoreSerializer(StrictSerializer):
    """The version to restore."""

    version = serializers.IntegerField(min_value=1, max_value=2**31 - 1)


class PlanAskSerializer(StrictSerializer):
    """A planning request. With ``placement``, the plan uses that placement's servers and instance count."""

    placement = serializers.IntegerField(required=False, min_value=1, max_value=2**31 - 1)


class PlanSerializer(serializers.Serializer[Plan]):
    """A plan (``kind`` plan) with its proof, or why there is none (``kind`` infeasible)."""

    kind = serializers.ChoiceField(choices=PLAN_KINDS)
    id = serializers.IntegerField()
    chain = serializers.CharField()
    chain_version = serializers.IntegerField()
    note = serializers.CharField()
    created_at = serializers.DateTimeField()
    created_by = serializers.CharField()
    root = serializers.DictField(required=False)  # type: ignore[assignment]  # becomes a field
    sequential_root = serializers.DictField(required=False)
    prediction = serializers.DictField(required=False)
    sequential = serializers.DictField(required=False)
    obligations = serializers.ListField(child=serializers.DictField(), required=False)
    pairs = serializers.ListField(child=serializers.DictField())
    constants = serializers.DictField(required=False)
    is_optimal = serializers.BooleanField(required=False)
    gap_ratio = serializers.FloatField(required=False, allow_null=True)
    servers = serializers.ListField(child=serializers.CharField(), required=False)
    candidates = serializers.ListField(child=serializers.DictField(), required=False)
    rate_pps = serializers.FloatField(required=False)
    slo_p99_us = serializers.FloatField(required=False, allow_null=True)
    reason = serializers.CharField(required=False, help_text="capacity, link, slo or split")
    message = serializers.CharField(required=False, help_text="why no plan is feasible")
    best = serializers.DictField(required=False, allow_null=True)
    overlaps = serializers.ListField(
        child=serializers.CharField(), help_text="conflicts with the matches and NAT ports of live chains"
    )
    return_nfs = serializers.ListField(
        child=serializers.CharField(),
        required=False,
        help_text="network functions on the return path, in order",
    )
    cautions = serializers.ListField(child=serializers.CharField(), required=False)
    split = serializers.DictField(
        required=False, allow_null=True, help_text="several instances: routes, and the route of each bucket"
    )

    def to_representation(self, instance: Plan) -> dict[str, Any]:
        """Return the same data as the live stream, and with whom it would share packets now."""
        return {**plan_data(instance), "overlaps": overlaps_of(instance)}


class PlanRowSerializer(serializers.Serializer[Plan]):
    """A plan in a list."""

    id = serializers.IntegerField()
    kind = serializers.ChoiceField(choices=PLAN_KINDS)
    chain = serializers.CharField()
    chain_version = serializers.IntegerField()
    note = serializers.CharField()
    is_automatic = serializers.BooleanField()
    created_at = serializers.DateTimeField()
    created_by = serializers.CharField()
    p99_us = serializers.FloatField(allow_null=True)
    sequential_p99_us = serializers.FloatField(allow_null=True)
    message = serializers.CharField()

    def to_representation(self, instance: Plan) -> dict[str, Any]:
        """Return a plan without graph and pairs."""
        return plan_summary(instance)


class VerdictsSerializer(serializers.Serializer[Any]):
    """The analysis of every NF pair: ``first, second, first_name, second_name, kind, rule, fields, reason``."""

    pairs = serializers.ListField(child=serializers.DictField())


class ChainImportSerializer(StrictSerializer):
    """The text of a chain file. With ``dry_run`` it is only validated."""

    text = serializers.CharField(max_length=262_144, trim_whitespace=False)
    format = serializers.ChoiceField(choices=["yaml"], required=False, default="yaml")
    dry_run = serializers.BooleanField(required=False, default=False)
