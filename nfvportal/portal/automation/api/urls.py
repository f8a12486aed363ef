"""REST routes of automation rules."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.automation.api.views import MatchViewSet, RuleViewSet

router = SimpleRouter(use_regex_path=False)
router.register("rules", RuleViewSet, basename="automation-rule")
router.register("matches", MatchViewSet, basename="automation-match")
urlpatterns = router.urls
