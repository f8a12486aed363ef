"""The configuration section of NetBox sources."""

from django.db.models import QuerySet

from nfvportal.config.section import Data, Section
from nfvportal.netbox.api.serializers import NetBoxSourceSerializer
from nfvportal.netbox.models import Source
from nfvportal.netbox.services import source_delete, source_save


class Sources(Section):
    """NetBox servers to import from, each with its filters and schedule."""

    serializer = NetBoxSourceSerializer
    secrets = bound_secrets = ("token",)
    unordered = ("tags", "sites", "tenants", "statuses")

    def rows(self) -> QuerySet[Source]:
        """Return all sources."""
        return Source.objects.all()

    def represent(self, row: Source) -> Data:
        """Add the write-only token."""
        data = {**super().represent(row), "token": row.token}
        return {name: data[name] for name in self.fields}

    def save(self, row: Source | None, fields: Data) -> Source:
        """Create or update a source."""
        return source_save(source=row or Source(), fields=fields, actor=self.actor)

    def delete(self, row: Source) -> None:
        """Delete a source."""
        source_delete(source=row, actor=self.actor)
