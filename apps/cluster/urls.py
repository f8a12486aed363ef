"""URLs of ``cluster``."""

from django.urls import path

from apps.cluster import views
from apps.cluster.views import deployments as deployment_views

urlpatterns = [
    path("", views.index, name="cluster"),
    path("add/", views.cluster_add, name="cluster_add"),
    path("deploy/", deployment_views.deploy, name="cluster_deploy"),
    path("deployments/<int:pk>/", deployment_views.deployment, name="cluster_deployment"),
    path(
        "deployments/<int:pk>/change/", deployment_views.deployment_change, name="cluster_deployment_change"
    ),
    path("devices/add/", views.devices_add, name="cluster_devices_add"),
    path("links/add/", views.links_add, name="cluster_links_add"),
    path("<int:pk>/edit/", views.cluster_edit, name="cluster_edit"),
    path("<int:pk>/", views.cluster, name="cluster_one"),
    path("<int:pk>/protection/", views.protection, name="cluster_protection"),
]
