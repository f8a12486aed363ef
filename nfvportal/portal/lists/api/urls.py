"""REST addresses of block lists."""

from rest_framework.routers import SimpleRouter

from nfvportal.portal.lists.api.views import BlockListViewSet, ListVersionViewSet

router = SimpleRouter(use_regex_path=False)
router.register("block-lists", BlockListViewSet, basename="block-list")
router.register("block-list-versions", ListVersionViewSet, basename="block-list-version")
urlpatterns = router.urls
