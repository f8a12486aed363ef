"""URLs of the manual."""

from django.urls import path

from nfvportal.portal.web.manual.views import manual

urlpatterns = [path("", manual, name="manual"), path("<path:path>", manual, name="manual-page")]
