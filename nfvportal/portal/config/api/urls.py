"""REST addresses of the configuration."""

from django.urls import path

from nfvportal.portal.config.api import views

urlpatterns = [
    path("export/", views.ExportView.as_view()),
    path("schema/", views.SchemaView.as_view()),
    path("diff/", views.DiffView.as_view()),
    path("apply/", views.ApplyView.as_view()),
    path("runs/<int:pk>/", views.RunView.as_view()),
]
