"""Pages of ``slices``."""

from django.urls import path

from apps.slices import views

urlpatterns = [
    path("", views.index, name="slices"),
    path("add/", views.edit, name="slice-add"),
    path("<slug:name>/", views.detail, name="slice"),
    path("<slug:name>/edit/", views.edit, name="slice-edit"),
]
