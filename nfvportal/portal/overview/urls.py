"""URLs of the overview, the site pages, the search and the event log."""

from django.urls import path

from nfvportal.portal.overview import site_removal, timeline_views, views

urlpatterns = [
    path("", views.index, name="overview"),
    path("sites/", views.sites, name="sites"),
    path("sites/<int:pk>/", views.site, name="site"),
    path("sites/<int:pk>/timeline/", timeline_views.timeline, name="site-timeline"),
    path("sites/<int:pk>/edit/", views.site_edit, name="site-edit"),
    path("sites/<int:pk>/remove/", site_removal.remove, name="site-remove"),
    path("search/", views.search, name="search"),
    path("events/", views.events, name="events"),
]
