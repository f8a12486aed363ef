"""REST of NetBox sources and their imports."""

from django.contrib.auth.models import User
from drf_spectacular.utils import extend_schema
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from nfvportal.portal.config.api.serializers import ConfigRunSerializer
from nfvportal.portal.config.api.views import run_accepted
from nfvportal.portal.config.models import RunAction
from nfvportal.portal.config.netbox.api.serializers import NetBoxSourceSerializer
from nfvportal.portal.config.netbox.imports import import_start
from nfvportal.portal.web.rest.permissions import AdminOnly
from nfvportal.portal.web.rest.strict import check_filters
from nfvportal.portal.web.rest.views import EditViewSet


class SourceViewSet(EditViewSet):
    """NetBox servers to import from."""

    serializer_class = NetBoxSourceSerializer
    permission_classes = (AdminOnly,)
    lookup_value_converter = "int"

    @extend_schema(request=None, responses={202: ConfigRunSerializer})
    @action(detail=True, methods=["post"])
    def diff(self, request: Request, pk: int) -> Response:
        """Compare NetBox with the inventory. Poll the URL in `Location` for the result."""
        return self._started(request, RunAction.DIFF)

    @extend_schema(request=None, responses={202: ConfigRunSerializer})
    @action(detail=True, methods=["post"])
    def apply(self, request: Request, pk: int) -> Response:
        """Import from NetBox completely or not at all. Poll the URL in `Location` for the result."""
        return self._started(request, RunAction.APPLY)

    def _started(self, request: Request, run_action: RunAction) -> Response:
        check_filters(request, (), paged=False)
        assert isinstance(request.user, User)
        return run_accepted(import_start(source=self.get_object(), action=run_action, user=request.user))
