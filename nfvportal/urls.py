"""URLs of pages, REST and health."""

from django.contrib import admin
from django.urls import URLPattern, URLResolver, include, path, re_path
from django.views.generic import RedirectView

from nfvportal.accounts.views import admin_login
from nfvportal.inventory.views import agent_archive_file, agent_signature_file, join_script
from nfvportal.overview.search_api import SearchView
from nfvportal.overview.timeline_views import TimelineView
from nfvportal.plugins.registry import registry
from nfvportal.rest.problems import not_found

api_v1: list[URLPattern | URLResolver] = [
    path("", include("nfvportal.accounts.api.urls")),
    path("alarms/", include("nfvportal.alarms.api.urls")),
    path("audit/", include("nfvportal.audit.api.urls")),
    path("automation/", include("nfvportal.automation.api.urls")),
    path("config/", include("nfvportal.config.api.urls")),
    path("config/", include("nfvportal.changes.api")),
    path("events/", include("nfvportal.events.api.urls")),
    path("jobs/", include("nfvportal.jobs.api.urls")),
    path("interfaces/", include("nfvportal.interfaces.api.urls")),
    path("inventory/", include("nfvportal.inventory.api.urls")),
    path("inventory/sites/<int:pk>/timeline/", TimelineView.as_view(), name="site-timeline-api"),
    path("search/", SearchView.as_view(), name="search-api"),
    path("netbox/", include("nfvportal.netbox.api.urls")),
    path("notifications/", include("nfvportal.notices.api.urls")),
    path("notices/", include("nfvportal.notices.api.deprecated")),
    path("lab/", include("nfvportal.testbed.api.urls")),
    *(path(f"{app.name}/", include(app.api)) for app in registry().apps.values() if app.api),
    path("", include("nfvportal.rest.urls")),
]

handler500 = "nfvportal.health.views.failed"

urlpatterns = [
    path("", include("nfvportal.health.urls")),
    path("", include("nfvportal.overview.urls")),
    path("", include("nfvportal.explain.urls")),
    path("", include("nfvportal.accounts.urls")),
    path("alarms/", include("nfvportal.alarms.urls")),
    path("", include("nfvportal.changes.urls")),
    path("audit/", include("nfvportal.audit.urls")),
    path("automation/", include("nfvportal.automation.urls")),
    path("config/", include("nfvportal.config.urls")),
    path("config/netbox/", include("nfvportal.netbox.urls")),
    path("devices/", include("nfvportal.inventory.urls")),
    path("join/agent.zip", agent_archive_file),
    path("join/agent.zip.sig", agent_signature_file),
    path("join/<str:code>", join_script),
    path("jobs/", include("nfvportal.jobs.urls")),
    path("manual/", include("nfvportal.manual.urls")),
    *(path(f"{app.name}/", include(app.pages)) for app in registry().apps.values() if app.pages),
    path("admin/login/", admin_login),
    path("admin/password_change/", RedirectView.as_view(pattern_name="password")),
    path("admin/", admin.site.urls),
    path("api/v1/", include(api_v1)),
    path("api/docs/", include("nfvportal.rest.docs_urls")),
    path("api/docs", RedirectView.as_view(pattern_name="api_docs", permanent=True)),
    re_path(r"^api/.*$", not_found, name="api_not_found"),
]
