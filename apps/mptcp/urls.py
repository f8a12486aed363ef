"""URLs of the pages of ``mptcp``."""

from django.urls import path

from apps.mptcp.views import captures, connection, devices, lists, live

urlpatterns = [
    path("", live.index, name="mptcp"),
    path("connections/", lists.history, name="mptcp-history"),
    path("block-rules/", lists.block_rules, name="mptcp-block-rules-page"),
    path("captures/", captures.captures, name="mptcp-captures-page"),
    path("sites/", lists.sites, name="mptcp-sites-page"),
    path("sensors/", devices.sensors, name="mptcp-sensors-page"),
    path("sensors/add/", devices.sensor_add, name="mptcp-sensor-add"),
    path("collectors/", devices.collectors, name="mptcp-collectors-page"),
    path("collectors/add/", devices.collector_add, name="mptcp-collector-add"),
    path("upload/", captures.upload, name="mptcp-upload"),
    path("accuracy/", captures.accuracy, name="mptcp-accuracy-page"),
    path("captures/<int:capture_id>/", captures.capture, name="mptcp-capture-page"),
    path("connections/<int:connection_id>/", connection.connection, name="mptcp-connection-page"),
]
