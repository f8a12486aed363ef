"""URLs of the page of block lists, and of their files."""

from django.urls import path

from nfvportal.portal.lists import views

urlpatterns = [
    path("", views.index, name="block-lists"),
    path("groups/", views.group_index, name="rule-groups"),
    path("files/<slug:sha256>", views.list_file, name="block-list-file"),
]
