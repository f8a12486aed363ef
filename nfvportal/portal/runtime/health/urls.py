"""Addresses of health."""

from django.urls import path

from nfvportal.portal.runtime.health import kernel_builds, views

urlpatterns = [
    path("metrics", views.metrics, name="metrics"),
    path("health/kernel-builds/", kernel_builds.builds, name="kernel-builds"),
]
