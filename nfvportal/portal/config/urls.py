"""URLs of the configuration pages."""

from django.urls import path

from nfvportal.portal.config import views

urlpatterns = [
    path("", views.index, name="config"),
    path("export/", views.export, name="config-export"),
    path("runs/<int:pk>/", views.run, name="config-run"),
]
