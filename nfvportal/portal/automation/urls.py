"""URLs of the automation pages."""

from django.urls import path

from nfvportal.portal.automation import views

urlpatterns = [
    path("", views.rules, name="automation"),
    path("actions/", views.actions, name="automation-actions"),
    path("rules/add/", views.add, name="automation-add"),
    path("rules/<int:pk>/", views.edit, name="automation-edit"),
]
