"""REST shapes of ``cluster``."""

from typing import Any, Final

from drf_spectacular.utils import extend_schema_field
from rest_framework import serializers

from apps.cluster.engine.repairs import CARRIED_OUT, RepairKind
from apps.cluster.engine.values import EvidenceSource, FindingKind, PathState
from apps.cluster.formats.gameday import gamedays
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine
from apps.cluster.services.clusters import EDITABLE, SECRETS
from apps.cluster.services.protections import FAILURES
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer

EVIDENCE_SOURCES: Final = [source.value for source in EvidenceSource]
REPAIR_ACTIONS: Final = [kind.action for kind in RepairKind]
AUTOMATIC_REPAIRS: Final = {kind.action: kind for kind in CARRIED_OUT}


class ClusterSerializer(StrictModelSerializer):
    """A monitored cluster. The client key and the password are write-only; an empty value keeps the stored one."""

    endpoints = serializers.ListField(child=serializers.CharField(max_length=300))
    client_key = serializers.CharField(write_only=True, required=False, allow_blank=True, max_length=100_000)
    password = serializers.CharField(
        write_only=True, required=False, allow_blank=True, max_length=1000, trim_whitespace=False
    )

    class Meta:
        model = Cluster
        fields: tuple[str, ...] = ("id", *EDITABLE, *SECRETS)


class MemberSerializer(serializers.Serializer[Any]):
    """The last status that a member reported."""

    name = serializers.CharField()
    url = serializers.CharField()
    is_learner = serializers.BooleanField()
    problem = serializers.CharField(help_text="Why it is unreachable; empty if it responds.")
    answered_at = serializers.DateTimeField(allow_null=True, help_text="Time of its last response.")
    term = serializers.IntegerField(allow_null=True)
    log_index = serializers.IntegerField(allow_null=True)
    leader = serializers.CharField()
    write_error = serializers.CharField(source="refuses", help_text="Why writes to it fail, if known.")


class FindingEvidenceSerializer(serializers.Serializer[Any]):
    """An observation on which a finding rests."""

    origin = serializers.ChoiceField(source="source", choices=EVIDENCE_SOURCES)
    message = serializers.CharField(source="says")
    observed_at = serializers.DateTimeField(source="at")


class FindingSerializer(serializers.Serializer[Any]):
    """A fault or a risk that the diagnosis found."""

    kind = serializers.ChoiceField(choices=[kind.value for kind in FindingKind])
    members = serializers.ListField(child=serializers.CharField())
    message = serializers.CharField(source="says")
    is_transient = serializers.BooleanField(
        source="heals_itself",
        allow_null=True,
        help_text="Whether automatic recovery is expected; null if unknown.",
    )
    is_urgent = serializers.BooleanField(help_text="Whether client requests fail now, or may at any moment.")
    evidence = FindingEvidenceSerializer(many=True)


class PathSerializer(serializers.Serializer[Any]):
    """The state of the path from one member to another."""

    start = serializers.CharField()
    end = serializers.CharField()
    state = serializers.ChoiceField(choices=[state.value for state in PathState])


class RepairSerializer(serializers.Serializer[Any]):
    """A recommended repair with its expected result."""

    action = serializers.ChoiceField(source="kind.action", choices=REPAIR_ACTIONS)
    message = serializers.CharField(source="says")
    leader = serializers.CharField(help_text="The target of a leadership transfer; otherwise empty.")


class ClusterDetourSerializer(serializers.Serializer[Any]):
    """A prepared relay between two members."""

    start = serializers.CharField()
    end = serializers.CharField()
    hub = serializers.CharField(help_text="The member that forwards.")
    state = serializers.CharField(help_text="One of working, in use, failing, unavailable and unknown.")


class RepairResultSerializer(serializers.Serializer[Any]):
    """A repair that was carried out."""

    action = serializers.ChoiceField(source="kind.action", choices=REPAIR_ACTIONS)
    started_at = serializers.DateTimeField()
    outcome = serializers.CharField(help_text="One of verifying, verified and failed.")
    message = serializers.CharField(help_text="Which members accept writes again, or the obstacle.")


class ClusterStateSerializer(serializers.Serializer[ClusterLine]):
    """The status and diagnosis of a cluster."""

    state = serializers.ChoiceField(choices=("up", "degraded", "down", "unknown"))
    summary = serializers.CharField(source="sentence")
    leader = serializers.CharField(source="cluster.leader")
    leader_since = serializers.DateTimeField(source="cluster.leader_since", allow_null=True)
    read_at = serializers.DateTimeField(source="cluster.read_at", allow_null=True)
    members = MemberSerializer(many=True)
    findings = FindingSerializer(many=True)
    repairs = RepairSerializer(many=True)
    last_repair = RepairResultSerializer(allow_null=True)
    automatic_repairs = serializers.SerializerMethodField(
        help_text="The repair actions that the portal applies automatically when client requests fail."
    )
    relays = serializers.ListField(
        child=serializers.ListField(child=serializers.CharField()),
        help_text="Each relay as two members and the member that forwards between them.",
    )
    prepares_relays = serializers.BooleanField(
        source="cluster.prepares_relays",
        help_text="Whether the agents run the automatic relay without the portal.",
    )
    detours = ClusterDetourSerializer(many=True, help_text="The prepared relays.")
    shards = serializers.SerializerMethodField(
        help_text="OpenDaylight: each shard's leader; empty if it has none."
    )
    paths = serializers.SerializerMethodField(
        help_text="Empty if neither agents nor members report any path."
    )

    def get_automatic_repairs(self, line: ClusterLine) -> list[str]:
        """Return the actions that are enabled."""
        return [kind.action for kind in CARRIED_OUT if kind in line.cluster.automatic]

    def get_shards(self, line: ClusterLine) -> dict[str, str]:
        """Return the leaders by shard."""
        return dict(line.shards)

    @extend_schema_field(PathSerializer(many=True))
    def get_paths(self, line: ClusterLine) -> list[dict[str, str]]:
        """Return one row for each direction between two voting members."""
        return [
            {"start": pair[0], "end": pair[1], "state": state.value} for pair, state in line.paths.items()
        ]


class LeaderSerializer(StrictSerializer):
    """The target of a leadership transfer."""

    leader = serializers.CharField(max_length=150)


class AutomaticSerializer(StrictSerializer):
    """Enables or disables one automatic repair."""

    repair = serializers.ChoiceField(choices=[*AUTOMATIC_REPAIRS], help_text="A repair action.")
    is_allowed = serializers.BooleanField()
    prepares_relays = serializers.BooleanField(
        required=False,
        help_text="Whether the agents run the automatic relay without the portal. Omit it to keep it.",
    )

    def validate_repair(self, name: str) -> str:
        """Return the value that is stored."""
        return AUTOMATIC_REPAIRS[name].value


class ProtectionSerializer(serializers.Serializer[Any]):
    """The route protection that is in force."""

    failures = serializers.IntegerField(source="protection.failures")
    extra_ms = serializers.FloatField(source="protection.extra_ms", allow_null=True)
    summary = serializers.CharField(source="protection.says")
    applied_by = serializers.CharField(source="protection.applied_by")
    applied_at = serializers.DateTimeField(source="protection.applied_at")
    switch_count = serializers.IntegerField()
    ready_count = serializers.IntegerField(help_text="Switches that have installed the routes.")
    outdated = serializers.CharField(help_text="Why it should be planned again; empty if it is current.")


class ProtectSerializer(StrictSerializer):
    """The goals of route protection."""

    failures = serializers.IntegerField(
        default=FAILURES, help_text="Simultaneous link failures to tolerate, 1 to 3."
    )
    extra_ms = serializers.FloatField(
        default=None,
        allow_null=True,
        help_text="Maximum latency added to the shortest path; null for no limit.",
    )


class HarmfulCutSerializer(serializers.Serializer[Any]):
    """Links whose simultaneous failure disconnects members."""

    links = serializers.ListField(child=serializers.CharField())
    can_elect = serializers.BooleanField(allow_null=True)
    message = serializers.CharField(source="says")


class ProtectionPlanSerializer(serializers.Serializer[Any]):
    """A preview of route protection."""

    summary = serializers.CharField(source="says")
    is_certified = serializers.BooleanField(
        help_text="Whether the requested number of failures is tolerated."
    )
    route_counts = serializers.DictField(child=serializers.IntegerField(), help_text="Routes per switch.")
    hints = serializers.ListField(source="wiring.hints", child=serializers.CharField())
    cuts_now = HarmfulCutSerializer(
        many=True, help_text="Harmful failures of one or two links, with the current routes."
    )
    cuts_then = HarmfulCutSerializer(many=True, help_text="The same with the planned routes.")


class OutlookSerializer(serializers.Serializer[Any]):
    """The predicted state of a cluster after any elections."""

    leaders = serializers.ListField(
        child=serializers.CharField(), help_text="Possible leaders; empty if none can be elected."
    )
    unavailable = serializers.ListField(
        source="refused",
        child=serializers.CharField(),
        help_text="Members that fail client requests under any leader.",
    )
    summary = serializers.CharField(source="says")


class SuppositionSerializer(serializers.Serializer[Any]):
    """The result of simulated link failures under one routing scheme."""

    routes = serializers.CharField(help_text="The name of the routing scheme.")
    is_current = serializers.BooleanField(source="is_now", help_text="Whether this scheme is in force.")
    outlook = OutlookSerializer()


class SpanSerializer(serializers.Serializer[Any]):
    """An interval or an instant in the history of a cluster."""

    row = serializers.CharField(
        help_text="The row of the timeline: a leader, a failed link, an alarm or changes."
    )
    start_s = serializers.FloatField(help_text="Unix time.")
    end_s = serializers.FloatField(
        allow_null=True, help_text="Null if ongoing; equal to start_s for an instant."
    )
    message = serializers.CharField(source="says")


class GameDaySerializer(StrictSerializer):
    """The game day to run."""

    gameday = serializers.ChoiceField(choices=[(day.name, day.title) for day in gamedays().values()])
