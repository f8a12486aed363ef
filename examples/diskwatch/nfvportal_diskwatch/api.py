"""``/api/v1/diskwatch/disks/``. Viewers read and operators write, as everywhere in the API."""

from rest_framework import serializers
from rest_framework.routers import SimpleRouter

from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.strict import StrictModelSerializer
from nfvportal.portal.web.rest.views import EditViewSet
from nfvportal_diskwatch.models import Disk


class DiskSerializer(StrictModelSerializer):
    """A watched disk."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = Disk
        fields = ("id", "device", "path", "limit_percent", "used_percent")


class DiskViewSet(EditViewSet):
    """Watched disks."""

    serializer_class = DiskSerializer


router = SimpleRouter()
router.register("disks", DiskViewSet, basename="diskwatch-disk")
urlpatterns = router.urls
