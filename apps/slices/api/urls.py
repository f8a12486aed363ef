"""REST routes of ``slices``."""

from django.urls import path
from rest_framework.routers import SimpleRouter

from apps.slices.api import views
from apps.slices.api.assurance import AssuranceView

router = SimpleRouter()
router.register("slices", views.SliceViewSet, basename="api-slice")
urlpatterns = [
    *router.urls,
    path("slices/<int:pk>/assurance/", AssuranceView.as_view(), name="api-slice-assurance"),
    path("templates/", views.TemplatesView.as_view(), name="api-slice-templates"),
]
