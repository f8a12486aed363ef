"""URLs of the overview, the site pages, the search and the event log."""

from django.urls import path

from nfvportal.portal.overview import alarm_views, event_views, site_removal, timeline_views, views
from nfvportal.portal.overview.explain.views import explain

urlpatterns = [
    path("", views.index, name="overview"),
    path("sites/", views.sites, name="sites"),
    path("sites/<int:pk>/", views.site, name="site"),
    path("sites/<int:pk>/history/", views.site, {"tab": "history"}, name="site-timeline"),
    path("sites/<int:pk>/explain/", explain, name="site-explain"),
    path("sites/<int:pk>/findings/", timeline_views.findings, name="site-findings"),
    path("sites/<int:pk>/edit/", views.site_edit, name="site-edit"),
    path("sites/<int:pk>/remove/", site_removal.remove, name="site-remove"),
    path("sites/<int:pk>/<slug:tab>/", views.site, name="site-tab"),
    path("alarms/", alarm_views.index, name="alarms"),
    path("search/", views.search, name="search"),
    path("events/", event_views.events, name="events"),
]
