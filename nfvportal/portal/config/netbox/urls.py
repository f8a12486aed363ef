"""URLs of the NetBox pages."""

from django.urls import path

from nfvportal.portal.config.netbox import views

urlpatterns = [
    path("", views.sources, name="netbox"),
    path("<int:pk>/", views.sources, name="netbox-edit"),
    path("<int:pk>/preview/", views.preview, name="netbox-preview"),
]
