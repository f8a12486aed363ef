"""Views that lists, details and changes of the API are made from."""

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any, ClassVar

from django.db import transaction
from django.db.models import Model, QuerySet
from rest_framework import mixins, status, viewsets
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.serializers import ModelSerializer

from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.audit.journal import journal, section_of
from nfvportal.portal.web.rest.entity_tags import check_match, entity_tag
from nfvportal.portal.web.rest.strict import check_filters

READ_BY_SITE = ("list", "retrieve")


class ReadViewSet(mixins.ListModelMixin, mixins.RetrieveModelMixin, viewsets.GenericViewSet[Any]):
    """List with keyset pages and strict filters; detail with an entity tag.

    ``keyset`` is the order of the list, ``filters`` the query parameters that it knows. ``by_site`` are the actions
    that people may who are limited to some sites, ``site_paths`` lead from a row to its sites; see ``within_sites``.
    """

    by_site: ClassVar[tuple[str, ...]] = ()
    site_paths: ClassVar[tuple[str, ...]] = ()
    site_device: ClassVar[str] = ""
    keyset: ClassVar[tuple[str, ...]] = ("id",)
    filters: ClassVar[tuple[str, ...]] = ()

    def list(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """List the objects, one page at a time."""
        check_filters(request, self.filters)
        return super().list(request, *args, **kwargs)

    def filter_queryset(self, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Keep the rows that the asking user may see."""
        rows = super().filter_queryset(queryset)
        return within_sites(rows, self.request.user, *self.site_paths, device=self.site_device)

    def retrieve(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """Return one object with its ETag."""
        check_filters(request, (), paged=False)
        return tagged(self.get_serializer(self.get_object()).data)


def tagged(data: Mapping[str, Any], status_code: int = status.HTTP_200_OK) -> Response:
    """Return an answer with the entity tag of its content."""
    return Response(data, status=status_code, headers={"ETag": entity_tag(data)})


def accepted(job_id: object, data: Mapping[str, Any]) -> Response:
    """Return 202 with the address of the job that does the work."""
    return Response(data, status=status.HTTP_202_ACCEPTED, headers={"Location": f"/api/v1/jobs/{job_id}/"})


class EditViewSet(ReadViewSet):
    """Also create, change and delete; changes of what exists need ``If-Match``.

    The configuration section of the serializer's model has the rows, and saves and deletes them. A view without one
    sets ``queryset``, and overrides ``save_fields`` and ``delete_entity``. The row is locked from the check of its tag
    to the change: the second of two requests for the same version gets an error.
    """

    http_method_names: Sequence[str] = ["get", "head", "options", "post", "put", "patch", "delete"]

    def get_queryset(self) -> QuerySet[Any]:
        """Return all rows."""
        has_own = getattr(self, "queryset", None) is not None
        return super().get_queryset() if has_own else self._section.rows()

    def save_fields(self, entity: Any, fields: Mapping[str, Any]) -> Any:
        """Give an entity checked values and save it."""
        return self._section.save(None if entity._state.adding else entity, fields)

    def delete_entity(self, entity: Any) -> None:
        """Delete an entity."""
        self._section.delete(entity)

    @cached_property
    def _section(self) -> Any:
        serializer: Any = self.serializer_class
        return section_of(serializer.Meta.model, getattr(self.request, "user", None))

    def filter_queryset(self, queryset: QuerySet[Any]) -> QuerySet[Any]:
        """Lock the row that is about to change."""
        rows = super().filter_queryset(queryset)
        is_change = self.action in ("update", "partial_update", "destroy")
        return rows.select_for_update(of=("self",)) if is_change else rows

    def create(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """Create an object."""
        serializer = self.get_serializer(data=request.data)
        assert isinstance(serializer, ModelSerializer)
        serializer.is_valid(raise_exception=True)
        model: type[Model] = serializer.Meta.model
        with journal(request.user) as recorder:
            entity = self.save_fields(model(), serializer.validated_data)
            recorder.add([entity])
        return tagged(self.get_serializer(entity).data, status.HTTP_201_CREATED)

    def update(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """Replace all fields. Requires `If-Match`."""
        return self._change(request, is_partial=False)

    def partial_update(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """Update the given fields. Requires `If-Match`."""
        return self._change(request, is_partial=True)

    @transaction.atomic
    def destroy(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        """Delete the object. Requires `If-Match`."""
        entity = self.get_object()
        check_match(request, entity_tag(self.get_serializer(entity).data))
        with journal(request.user) as recorder:
            recorder.watch([entity], deletes=True)
            self.delete_entity(entity)
        return Response(status=status.HTTP_204_NO_CONTENT)

    @transaction.atomic
    def _change(self, request: Request, *, is_partial: bool) -> Response:
        entity = self.get_object()
        check_match(request, entity_tag(self.get_serializer(entity).data))
        serializer = self.get_serializer(entity, data=request.data, partial=is_partial)
        serializer.is_valid(raise_exception=True)
        with journal(request.user) as recorder:
            recorder.watch([entity])
            saved = self.save_fields(entity, serializer.validated_data)
        return tagged(self.get_serializer(saved).data)
