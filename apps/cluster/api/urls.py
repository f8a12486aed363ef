"""REST addresses of ``cluster``."""

from rest_framework.routers import SimpleRouter

from apps.cluster.api import deployments, views

router = SimpleRouter()
router.register("clusters", views.ClusterViewSet, basename="cluster-cluster")
router.register("deployments", deployments.DeploymentViewSet, basename="cluster-deployment")
router.register("clients", deployments.ClientViewSet, basename="cluster-client")
urlpatterns = router.urls
