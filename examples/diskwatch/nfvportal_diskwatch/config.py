"""The section ``diskwatch.disks`` of configuration files, from which its edit pages follow too."""

from django.db.models import QuerySet

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Data, Section
from nfvportal_diskwatch.api import DiskSerializer
from nfvportal_diskwatch.models import Disk
from nfvportal_diskwatch.services import disk_delete, disk_save


class Disks(Section):
    """Watched disks, identified by device and path."""

    serializer = DiskSerializer
    key = ("device", "path")
    key_lookup = "device__name"
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("device__site",)

    def rows(self) -> QuerySet[Disk]:
        """Return all disks."""
        return Disk.objects.select_related("device")

    def save(self, row: Disk | None, fields: Data) -> Disk:
        """Create or update a disk."""
        return disk_save(row or Disk(), fields, self.actor)

    def delete(self, row: Disk) -> None:
        """Stop watching a disk."""
        disk_delete(row, self.actor)
