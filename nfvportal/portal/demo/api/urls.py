"""REST addresses of the lab."""

from django.urls import path

from nfvportal.portal.demo.api import traffic, views

urlpatterns = [
    path("", views.StatusView.as_view(), name="lab_status"),
    path("topologies/", views.TopologyView.as_view(), name="lab_topologies"),
    path("traffic/", traffic.TrafficView.as_view(), name="lab_traffic"),
    path("faults/", views.FaultsView.as_view(), name="lab_faults"),
    path("faults/<str:link>/", views.FaultView.as_view(), name="lab_fault"),
]
