"""The section ``diskwatch.disks`` of configuration files, from which its edit pages follow too."""

from nfvportal.portal.accounts.access import Role
from nfvportal.portal.config.section import Section, Services
from nfvportal_diskwatch.api import DiskSerializer
from nfvportal_diskwatch.services import disk_delete, disk_save


class Disks(Section):
    """Watched disks, identified by device and path."""

    serializer = DiskSerializer
    services = Services(disk_save, disk_delete)
    audit = "diskwatch.disk_{}"
    key = ("device", "path")
    key_lookup = "device__name"
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("device__site",)
