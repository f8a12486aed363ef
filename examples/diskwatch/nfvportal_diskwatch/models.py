"""The watched disks."""

from django.core.validators import MaxValueValidator, RegexValidator
from django.db import models

from nfvportal.portal.inventory.models import Device


class Disk(models.Model):
    """A file system on a device, and its latest measurement."""

    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    path = models.CharField(max_length=200, validators=[RegexValidator("^/", "must be an absolute path")])
    limit_percent = models.PositiveSmallIntegerField(default=90, validators=[MaxValueValidator(100)])
    used_percent = models.FloatField(null=True, editable=False)

    def __str__(self) -> str:
        return f"{self.device.name}:{self.path}"
