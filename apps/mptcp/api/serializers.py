"""REST shapes of ``mptcp``; most are the live stream's. Times are epoch seconds, ratios 0..1."""

from typing import Any, cast

from rest_framework import serializers

from apps.mptcp.formats.capture_options import DIRECTIONS
from apps.mptcp.models import (
    CHANGE_KINDS,
    EVIDENCE_KINDS,
    SUBFLOW_STATES,
    AssociationDomain,
    Capture,
    CaptureState,
    ChangeLog,
    Connection,
    ConnectionState,
    Subflow,
    Subscription,
    Verdict,
)
from apps.mptcp.selectors import (
    capture_data,
    change_data,
    connection_data,
    connection_row,
    domain_data,
    sensors_by_site,
    subflow_data,
    verdict_data,
)
from nfvportal.portal.inventory.validators import validate_name
from nfvportal.portal.web.rest.fields import PortField
from nfvportal.portal.web.rest.strict import FiniteFloatField, StrictSerializer

FLOWS_MAX = 1000


class ConnectionRowSerializer(serializers.Serializer[Connection]):
    """A connection in a list. `tokens` are eight hexadecimal digits, as in `ss -M`."""

    id = serializers.IntegerField()
    domain = serializers.CharField()
    capture = serializers.IntegerField(allow_null=True)
    state = serializers.ChoiceField(choices=ConnectionState.values)
    client = serializers.CharField()
    server = serializers.CharField()
    subflow_count = serializers.IntegerField()
    confidence = serializers.FloatField()
    is_blockable = serializers.BooleanField()
    is_blocked = serializers.BooleanField()
    alarm_count = serializers.IntegerField(help_text="open alarms that are not acknowledged")
    coverage_ratio_ab = serializers.FloatField(
        allow_null=True, help_text="share of the bytes observed, 0 to 1"
    )
    coverage_ratio_ba = serializers.FloatField(allow_null=True, help_text="the same for the return direction")
    duplicate_ratio_ab = serializers.FloatField(
        allow_null=True, help_text="share of observed bytes that were repeats"
    )
    duplicate_ratio_ba = serializers.FloatField(
        allow_null=True, help_text="the same for the return direction"
    )
    tokens = serializers.ListField(child=serializers.CharField())
    evidence_kinds = serializers.ListField(child=serializers.ChoiceField(choices=EVIDENCE_KINDS))
    addresses = serializers.ListField(child=serializers.CharField())
    merged_into = serializers.IntegerField(allow_null=True)
    first_s = serializers.FloatField()
    last_s = serializers.FloatField()

    def to_representation(self, instance: Connection) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(connection_row(instance))


class SubflowSerializer(serializers.Serializer[Subflow]):
    """A subflow, lower endpoint first. `is_a_client`: whether `a` opened it; null if unknown."""

    id = serializers.IntegerField()
    epoch = serializers.IntegerField()
    a = serializers.CharField()
    a_port = serializers.IntegerField()
    b = serializers.CharField()
    b_port = serializers.IntegerField()
    state = serializers.ChoiceField(choices=SUBFLOW_STATES)
    is_a_client = serializers.BooleanField(allow_null=True)
    packet_count = serializers.IntegerField()
    seen_by = serializers.ListField(child=serializers.CharField())
    first_s = serializers.FloatField()
    last_s = serializers.FloatField()


class SubflowRowSerializer(SubflowSerializer):
    """A subflow with the ID of its connection. Observation points are given by number."""

    connection = serializers.IntegerField()

    def to_representation(self, instance: Subflow) -> dict[str, Any]:
        """Return plain data."""
        return {**subflow_data(instance, {}), "connection": instance.connection_id}


class EvidenceSerializer(serializers.Serializer[Any]):
    """Evidence that a subflow belongs to its connection. `other` is the sibling it was compared with, if any."""

    kind = serializers.ChoiceField(choices=EVIDENCE_KINDS)
    subflow = serializers.IntegerField()
    other = serializers.IntegerField(allow_null=True)
    false_probability = serializers.FloatField()
    message = serializers.CharField()
    at_s = serializers.FloatField()


class VerdictSerializer(serializers.Serializer[Any]):
    """A block rule on a connection."""

    id = serializers.IntegerField()
    connection = serializers.IntegerField(help_text="0 if no sensor observed it.")
    subflows = serializers.ListField(
        child=serializers.DictField(), help_text="The flows of a network-wide rule; otherwise empty."
    )
    reason = serializers.CharField()
    is_forced = serializers.BooleanField()
    is_open = serializers.BooleanField()
    created_at_s = serializers.FloatField()
    created_by = serializers.CharField()
    expires_at_s = serializers.FloatField()
    ended_at_s = serializers.FloatField(allow_null=True)
    ended_by = serializers.CharField()
    end_reason = serializers.CharField()
    gateways = serializers.ListField(child=serializers.CharField())


class ConnectionSerializer(ConnectionRowSerializer):
    """A connection with its subflows, evidence and block rules."""

    fallback_s = serializers.FloatField(allow_null=True)
    fallback_reason = serializers.CharField(help_text="why it fell back to plain TCP; empty if it did not")
    subflows = SubflowSerializer(many=True)
    evidence = EvidenceSerializer(many=True)
    block_rules = VerdictSerializer(many=True)

    def to_representation(self, instance: Connection) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(connection_data(instance))


class VerdictCreateSerializer(StrictSerializer):
    """The connection to block, the reason and the duration."""

    connection = serializers.IntegerField(min_value=1)
    reason = serializers.CharField(max_length=500)
    expires_in_s = FiniteFloatField(required=False, default=3600.0)
    force = serializers.BooleanField(
        required=False, default=False, help_text="block even if the evidence is weak"
    )


class VerdictRowSerializer(VerdictSerializer):
    """A block rule."""

    def to_representation(self, instance: Verdict) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(verdict_data(instance))


class UndoSerializer(StrictSerializer):
    """The reason for unblocking."""

    reason = serializers.CharField(max_length=500, required=False, default="", allow_blank=True)


class SubscriptionSerializer(serializers.Serializer[Subscription]):
    """A webhook subscription. `sent_seq` is the last acknowledged change; empty `kinds` means all."""

    id = serializers.IntegerField()
    name = serializers.CharField(help_text="identifies the subscription in configuration files")
    url = serializers.CharField()
    kinds = serializers.ListField(child=serializers.ChoiceField(choices=CHANGE_KINDS))
    sent_seq = serializers.IntegerField()
    is_active = serializers.BooleanField()
    failure_count = serializers.IntegerField()
    last_error = serializers.CharField()
    created_by = serializers.CharField()


class SubscriptionMadeSerializer(SubscriptionSerializer):
    """A new subscription with its signing secret, which is shown only once."""

    secret = serializers.CharField()


class SubscriptionCreateSerializer(StrictSerializer):
    """The receiver's URL, the kinds of changes to send, and the starting point."""

    name = serializers.CharField(
        required=False, max_length=64, validators=[validate_name], help_text="generated if omitted"
    )
    url = serializers.CharField(max_length=500)
    kinds = serializers.ListField(
        child=serializers.ChoiceField(choices=CHANGE_KINDS), required=False, default=list
    )
    after = serializers.IntegerField(
        required=False,
        allow_null=True,
        default=None,
        min_value=0,
        help_text="replay changes after this sequence number; null: start now",
    )


class CaptureSerializer(serializers.Serializer[Capture]):
    """An uploaded capture and its analysis report."""

    id = serializers.IntegerField()
    file_name = serializers.CharField()
    size_bytes = serializers.IntegerField()
    sha256 = serializers.CharField()
    state = serializers.ChoiceField(choices=CaptureState.values)
    job = serializers.CharField()
    options = serializers.JSONField()
    report = serializers.JSONField()
    error = serializers.CharField()
    created_at_s = serializers.FloatField()
    created_by = serializers.CharField()
    finished_at_s = serializers.FloatField(allow_null=True)

    def to_representation(self, instance: Capture) -> dict[str, Any]:
        """Return the same data as the live stream."""
        return dict(capture_data(instance))


class CaptureUploadSerializer(StrictSerializer):
    """A capture file (pcap or pcapng) and analysis options."""

    file = serializers.FileField()
    sample = FiniteFloatField(required=False, default=1.0, help_text="sampling rate, above 0 and at most 1")
    seed = serializers.IntegerField(required=False, default=1, min_value=0, max_value=2**32 - 1)
    start_after_s = FiniteFloatField(
        required=False,
        default=0.0,
        min_value=0,
        help_text="seconds to skip after the first packet",
    )
    direction = serializers.ChoiceField(
        choices=[direction for direction in DIRECTIONS if direction],
        required=False,
        default="",
        allow_blank=True,
        help_text="analyse only client-to-server or server-to-client packets",
    )
    without_tokens = serializers.BooleanField(required=False, default=False)
    width32 = serializers.BooleanField(required=False, default=False)


class FlowSerializer(StrictSerializer):
    """A 4-tuple, in either direction."""

    src = serializers.CharField(max_length=45)
    src_port = PortField(min_value=0)
    dst = serializers.CharField(max_length=45)
    dst_port = PortField(min_value=0)


class BulkLookupSerializer(StrictSerializer):
    """4-tuples to look up, in live traffic or in a capture."""

    flows = serializers.ListField(child=FlowSerializer(), allow_empty=False, max_length=FLOWS_MAX)
    capture = serializers.IntegerField(required=False, allow_null=True, default=None, min_value=1)


class LookupSerializer(serializers.Serializer[Any]):
    """A subflow with its connection and siblings. `connection` is null if the 4-tuple was not observed."""

    flow = FlowSerializer()
    subflow = SubflowSerializer(allow_null=True)
    connection = ConnectionRowSerializer(allow_null=True)
    siblings = SubflowSerializer(many=True)
    evidence = EvidenceSerializer(many=True)


class BulkLookupAnswerSerializer(serializers.Serializer[Any]):
    """One result per 4-tuple, in request order."""

    results = LookupSerializer(many=True)


class SubflowPathSerializer(serializers.Serializer[Any]):
    """The observation points that saw a subflow, and the inventory links at those points."""

    subflow = serializers.IntegerField()
    seen_by = serializers.ListField(child=serializers.CharField())
    links = serializers.ListField(child=serializers.CharField())


class PathAdviceSerializer(serializers.Serializer[Any]):
    """Which subflows use disjoint links. `unknown` lists subflows not observed on any known link."""

    connection = serializers.IntegerField()
    subflows = SubflowPathSerializer(many=True)
    disjoint = serializers.ListField(child=serializers.ListField(child=serializers.IntegerField()))
    shared_links = serializers.DictField(child=serializers.ListField(child=serializers.IntegerField()))
    unknown = serializers.ListField(child=serializers.IntegerField())
    message = serializers.CharField()


class DomainSerializer(serializers.Serializer[AssociationDomain]):
    """An association domain: the records from one site's sensors and collectors."""

    name = serializers.CharField()
    record_count = serializers.IntegerField()
    dropped_count = serializers.IntegerField()
    dropped_at_s = serializers.FloatField(allow_null=True)
    subflow_count = serializers.IntegerField()
    processed_at_s = serializers.FloatField(allow_null=True)
    processed_by = serializers.CharField(help_text="the worker process")
    sensors = serializers.ListField(child=serializers.CharField())

    def to_representation(self, instance: AssociationDomain) -> dict[str, Any]:
        """Return the same data as the live stream."""
        context = cast("dict[str, Any]", self.context)  # one dictionary for all rows of an answer
        if "sensors" not in context:
            context["sensors"] = sensors_by_site()
        return dict(domain_data(instance, context["sensors"].get(instance.site.name, ())))


class ChangeSerializer(serializers.Serializer[ChangeLog]):
    """A change to a connection. `seq` increases monotonically."""

    seq = serializers.IntegerField()
    kind = serializers.ChoiceField(choices=CHANGE_KINDS)
    connection = serializers.IntegerField(allow_null=True)
    at_s = serializers.FloatField()
    details = serializers.JSONField()

    def to_representation(self, instance: ChangeLog) -> dict[str, Any]:
        """Return plain data."""
        return change_data(instance)
