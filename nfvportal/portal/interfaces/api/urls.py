"""REST routes of events, queries and actions."""

from django.urls import path
from rest_framework.routers import SimpleRouter

from nfvportal.portal.interfaces.api import views

router = SimpleRouter(use_regex_path=False)
router.register("runs", views.ActionRunViewSet, basename="action-run")
urlpatterns = [
    path("", views.CatalogueView.as_view()),
    path("events/", views.EventsView.as_view()),
    path("queries/<str:query>/", views.QueryView.as_view()),
    path("actions/<str:action>/", views.ActionView.as_view()),
    *router.urls,
]
