"""URLs of the pages of ``mptcp``."""

from django.urls import path

from apps.mptcp import views
from apps.mptcp.views import lists

urlpatterns = [
    path("", views.index, name="mptcp"),
    path("connections/", lists.history, name="mptcp-history"),
    path("block-rules/", lists.block_rules, name="mptcp-block-rules-page"),
    path("captures/", lists.captures, name="mptcp-captures-page"),
    path("sites/", lists.sites, name="mptcp-sites-page"),
    path("sensors/", views.sensors, name="mptcp-sensors-page"),
    path("sensors/add/", views.sensor_add, name="mptcp-sensor-add"),
    path("collectors/", views.collectors, name="mptcp-collectors-page"),
    path("collectors/add/", views.collector_add, name="mptcp-collector-add"),
    path("upload/", views.upload, name="mptcp-upload"),
    path("accuracy/", views.accuracy, name="mptcp-accuracy-page"),
    path("captures/<int:capture_id>/", views.capture, name="mptcp-capture-page"),
    path("connections/<int:connection_id>/", views.connection, name="mptcp-connection-page"),
]
