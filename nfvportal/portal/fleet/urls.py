"""URLs of the pages of devices."""

from django.urls import path

from nfvportal.portal.fleet import views

urlpatterns = [
    path("", views.index, name="devices"),
    path("add/", views.device_add, name="device-add"),
    path("enrolment/", views.enrolment, name="devices-enrolment"),
    path("<int:device_id>/", views.device, name="device"),
    path("<int:device_id>/join/", views.device_join, name="device-line"),
]
