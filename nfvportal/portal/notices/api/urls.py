"""REST addresses of notifications."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.notices.api.views import (
    LogServerViewSet,
    NoticeViewSet,
    RecipientViewSet,
    SilenceViewSet,
)

router = SimpleRouter(use_regex_path=False)
router.register("recipients", RecipientViewSet, basename="recipient")
router.register("maintenance-windows", SilenceViewSet, basename="silence")
router.register("messages", NoticeViewSet, basename="notice")
router.register("log-servers", LogServerViewSet, basename="log-server")
urlpatterns = router.urls
