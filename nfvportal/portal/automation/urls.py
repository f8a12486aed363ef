"""URLs of the automation pages."""

from django.urls import path

from nfvportal.portal.automation import views
from nfvportal.portal.automation.dry_run_page import DryRunPart

urlpatterns = [
    path("", views.rules, name="automation"),
    path("actions/", views.actions, name="automation-actions"),
    path("rules/dry-run/", DryRunPart.as_view(), name="automation-dry-run"),
    path("rules/add/", views.add, name="automation-add"),
    path("rules/<int:pk>/", views.edit, name="automation-edit"),
]
