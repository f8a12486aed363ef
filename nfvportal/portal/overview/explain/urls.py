"""The URL of the page "Explain a packet"."""

from django.urls import path

from nfvportal.portal.overview.explain import views

urlpatterns = [path("sites/<int:pk>/explain/", views.explain, name="site-explain")]
