"""The deprecated REST routes under ``notices/``; see ``docs/reference/deprecations.md``."""

from drf_spectacular.utils import extend_schema
from rest_framework.routers import SimpleRouter

from nfvportal.portal.notices.api import views


@extend_schema(deprecated=True)
class RecipientViewSet(views.RecipientViewSet):
    """Use `notifications/recipients/` instead."""


@extend_schema(deprecated=True)
class SilenceViewSet(views.SilenceViewSet):
    """Use `notifications/maintenance-windows/` instead."""


@extend_schema(deprecated=True)
class NoticeViewSet(views.NoticeViewSet):
    """Use `notifications/messages/` instead."""


router = SimpleRouter(use_regex_path=False)
router.register("recipients", RecipientViewSet, basename="deprecated-recipient")
router.register("silences", SilenceViewSet, basename="deprecated-silence")
router.register("messages", NoticeViewSet, basename="deprecated-notice")
urlpatterns = router.urls
