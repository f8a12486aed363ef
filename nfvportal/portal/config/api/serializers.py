"""REST shapes of configuration runs. They describe ``runs.run_data``."""

from typing import Any

from rest_framework import serializers

from nfvportal.portal.jobs.models import JobState


class ConfigChangeSerializer(serializers.Serializer[Any]):
    """The change of one object. An update lists only the fields that differ. Secrets are hidden."""

    section = serializers.CharField()
    name = serializers.CharField()
    action = serializers.CharField(help_text="create, update or delete.")
    before = serializers.DictField(allow_null=True)
    after = serializers.DictField(allow_null=True)


class ConfigResultSerializer(serializers.Serializer[Any]):
    """What an apply changed, or would change."""

    created = serializers.IntegerField()
    updated = serializers.IntegerField()
    deleted = serializers.IntegerField()
    unchanged = serializers.IntegerField()
    digest = serializers.CharField(help_text="Pass it to `apply` to require the same changes.")
    warnings = serializers.ListField(child=serializers.CharField())
    changes = ConfigChangeSerializer(many=True)


class ConfigProblemSerializer(serializers.Serializer[Any]):
    """An error in a document."""

    file = serializers.CharField()
    line = serializers.IntegerField(allow_null=True)
    section = serializers.CharField()
    name = serializers.CharField()
    field = serializers.CharField()
    message = serializers.CharField()


class ConfigSkippedSerializer(serializers.Serializer[Any]):
    """An object that an import left out."""

    kind = serializers.CharField()
    name = serializers.CharField()
    reason = serializers.CharField()


class ConfigRunSerializer(serializers.Serializer[Any]):
    """A diff or an apply. Poll it while its state is queued or running."""

    id = serializers.IntegerField()
    action = serializers.CharField(help_text="diff or apply.")
    state = serializers.ChoiceField(choices=JobState.values)
    progress_ratio = serializers.FloatField()
    job = serializers.UUIDField(allow_null=True, help_text="Its job, which can be cancelled.")
    result = ConfigResultSerializer(allow_null=True)
    skipped = ConfigSkippedSerializer(many=True)
    error = serializers.CharField()
    errors = ConfigProblemSerializer(many=True)  # type: ignore[assignment]  # the stubs know Serializer.errors only
