"""REST addresses of alarms."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.alarms.api.views import AlarmViewSet

router = SimpleRouter(use_regex_path=False)
router.register("", AlarmViewSet, basename="alarm")
urlpatterns = router.urls
