"""URLs of the edit pages and the list of changes."""

from django.urls import path

from nfvportal.portal.config.changes import bulk, devices, maintenance, views
from nfvportal.portal.config.upgrade.views import safe_values

urlpatterns = [
    path("config/changes/", views.changes, name="changes"),
    path("config/changes/<int:pk>/", views.change, name="change"),
    path("config/changes/<int:pk>/revert/", views.revert, name="change-revert"),
    path("alarms/safe-values/<str:name>/<str:pk>/", safe_values, name="safe-values"),
    path("config/objects/", views.sections, name="sections"),
    path("config/objects/<str:section>/", views.objects, name="objects"),
    path("config/objects/<str:section>/add/", views.edit, name="object-add"),
    path("config/objects/<str:section>/<str:pk>/", views.edit, name="object"),
    path("sites/change/", bulk.bulk, name="sites-change"),
    path("devices/<int:device_id>/replace/", devices.replace, name="device-replace"),
    path("devices/<int:device_id>/revoke/", devices.revoke, name="device-revoke"),
    path("alarms/silences/", maintenance.silences, name="silences"),
    path("alarms/silences/<int:pk>/", maintenance.silences, name="silence-change"),
]
