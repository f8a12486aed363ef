"""REST addresses of the inventory."""

from django.urls import path
from rest_framework.routers import SimpleRouter

from nfvportal.portal.inventory.api import views

router = SimpleRouter()
router.register("sites", views.SiteViewSet, basename="site")
router.register("devices", views.DeviceViewSet, basename="device")
router.register("interfaces", views.InterfaceViewSet, basename="interface")
router.register("links", views.LinkViewSet, basename="link")
urlpatterns = [*router.urls, path("join/", views.JoinView.as_view(), name="join")]
