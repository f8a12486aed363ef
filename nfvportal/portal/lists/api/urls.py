"""REST addresses of block lists."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.lists.api.views import BlockListViewSet, ListVersionViewSet, RuleGroupViewSet

router = SimpleRouter(use_regex_path=False)
router.register("block-lists", BlockListViewSet, basename="block-list")
router.register("block-list-versions", ListVersionViewSet, basename="block-list-version")
router.register("rule-groups", RuleGroupViewSet, basename="rule-group")
urlpatterns = router.urls
