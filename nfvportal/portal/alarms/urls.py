"""URLs of the page of alarms."""

from django.urls import path

from nfvportal.portal.alarms import views

urlpatterns = [path("", views.index, name="alarms")]
