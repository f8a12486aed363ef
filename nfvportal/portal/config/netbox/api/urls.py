"""REST addresses of the NetBox import."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.config.netbox.api.views import SourceViewSet

router = SimpleRouter(use_regex_path=False)
router.register("sources", SourceViewSet, basename="netbox-source")
urlpatterns = router.urls
