"""REST: what a form for an NF's parameters needs besides the type's schema."""

from typing import Any

from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework import serializers
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.chains.services.nf_forms import form_choices, params_error
from nfvportal.portal.web.rest.strict import StrictSerializer, check_filters


class FormChoicesSerializer(serializers.Serializer[Any]):
    """The names that a chain's match and parameters can refer to."""

    networks = serializers.DictField(
        child=serializers.ListField(child=serializers.CharField()),
        allow_null=True,
        help_text="The attachment point's networks, with their prefixes. Null without an attachment point.",
    )
    rule_sets = serializers.ListField(child=serializers.CharField())
    lists = serializers.ListField(child=serializers.CharField(), help_text="The block lists of names.")


class FormChoicesView(APIView):
    """Choices for a chain's forms."""

    @extend_schema(
        parameters=[
            OpenApiParameter("attachment", str, description="As in a chain; empty: automatic."),
            OpenApiParameter("chain", str, description="Its name, to find an automatic attachment point."),
        ],
        responses=FormChoicesSerializer,
    )
    def get(self, request: Request) -> Response:
        """List the networks of an attachment point, the rule sets and the block lists."""
        check_filters(request, ("attachment", "chain"), paged=False)
        query = request.query_params
        return Response(form_choices(chain=query.get("chain", ""), attachment=query.get("attachment", "")))


class ParamsCheckSerializer(StrictSerializer):
    """The parameters of one NF."""

    type = serializers.CharField()
    params = serializers.JSONField()


class ParamsErrorSerializer(serializers.Serializer[Any]):
    """Why a chain with these parameters could not be saved."""

    field = serializers.CharField(help_text="Such as `params.rules[2].services`.")
    limit = serializers.CharField()


class ParamsVerdictSerializer(serializers.Serializer[Any]):
    """The result of a check."""

    error = ParamsErrorSerializer(allow_null=True, help_text="The first error; null if there is none.")


class ParamsCheckView(APIView):
    """Checks parameters while they are typed."""

    @extend_schema(request=ParamsCheckSerializer, responses=ParamsVerdictSerializer)
    def post(self, request: Request) -> Response:
        """Check an NF's parameters as saving its chain would. Nothing is stored."""
        serializer = ParamsCheckSerializer(data=request.data)
        serializer.is_valid(raise_exception=True)
        error = params_error(**serializer.validated_data)
        return Response({"error": error and {"field": error.field, "limit": error.limit}})
