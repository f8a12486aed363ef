"""URLs of ``cluster``."""

from django.urls import path

from apps.cluster import views

urlpatterns = [
    path("", views.index, name="cluster"),
    path("add/", views.cluster_add, name="cluster_add"),
    path("devices/add/", views.devices_add, name="cluster_devices_add"),
    path("links/add/", views.links_add, name="cluster_links_add"),
    path("<int:pk>/edit/", views.cluster_edit, name="cluster_edit"),
    path("<int:pk>/", views.cluster, name="cluster_one"),
    path("<int:pk>/protection/", views.protection, name="cluster_protection"),
]
