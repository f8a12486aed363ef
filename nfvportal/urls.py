"""URLs of pages, REST and health."""

from django.contrib import admin
from django.urls import URLPattern, URLResolver, include, path, re_path
from django.views.generic import RedirectView

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.views import admin_login
from nfvportal.portal.fleet.views import agent_archive_file, agent_signature_file, join_script
from nfvportal.portal.overview.log_servers import log_servers
from nfvportal.portal.overview.search_api import SearchView
from nfvportal.portal.overview.timeline_views import TimelineView
from nfvportal.portal.web.rest.problems import not_found

api_v1: list[URLPattern | URLResolver] = [
    path("", include("nfvportal.portal.accounts.api.urls")),
    path("alarms/", include("nfvportal.portal.alarms.api.urls")),
    path("", include("nfvportal.portal.lists.api.urls")),
    path("audit/", include("nfvportal.portal.audit.api.urls")),
    path("automation/", include("nfvportal.portal.automation.api.urls")),
    path("config/", include("nfvportal.portal.config.api.urls")),
    path("config/", include("nfvportal.portal.config.changes.api")),
    path("events/", include("nfvportal.portal.events.api.urls")),
    path("jobs/", include("nfvportal.portal.jobs.api.urls")),
    path("interfaces/", include("nfvportal.portal.interfaces.api.urls")),
    path("inventory/", include("nfvportal.portal.inventory.api.urls")),
    path("inventory/sites/<int:pk>/timeline/", TimelineView.as_view(), name="site-timeline-api"),
    path("search/", SearchView.as_view(), name="search-api"),
    path("netbox/", include("nfvportal.portal.config.netbox.api.urls")),
    path("notifications/", include("nfvportal.portal.notices.api.urls")),
    path("lab/", include("nfvportal.portal.demo.api.urls")),
    *(path(f"{app.name}/", include(app.api)) for app in registry().apps.values() if app.api),
    path("", include("nfvportal.portal.web.rest.urls")),
]

handler500 = "nfvportal.portal.runtime.health.views.failed"

urlpatterns = [
    path("", include("nfvportal.portal.runtime.health.urls")),
    path("", include("nfvportal.portal.overview.urls")),
    path("", include("nfvportal.portal.accounts.urls")),
    path("", include("nfvportal.portal.config.changes.urls")),
    path("audit/", include("nfvportal.portal.audit.urls")),
    path("automation/", include("nfvportal.portal.automation.urls")),
    path("config/", include("nfvportal.portal.config.urls")),
    path("config/netbox/", include("nfvportal.portal.config.netbox.urls")),
    path("devices/", include("nfvportal.portal.fleet.urls")),
    path("join/agent.zip", agent_archive_file),
    path("join/agent.zip.sig", agent_signature_file),
    path("join/<str:code>", join_script),
    path("jobs/", include("nfvportal.portal.jobs.urls")),
    path("lists/", include("nfvportal.portal.lists.urls")),
    path("log-servers/", log_servers, name="log-servers"),
    path("manual/", include("nfvportal.portal.web.manual.urls")),
    *(path(f"{app.name}/", include(app.pages)) for app in registry().apps.values() if app.pages),
    path("admin/login/", admin_login),
    path("admin/password_change/", RedirectView.as_view(pattern_name="password")),
    path("admin/", admin.site.urls),
    path("api/v1/", include(api_v1)),
    path("api/docs/", include("nfvportal.portal.web.rest.docs_urls")),
    path("api/docs", RedirectView.as_view(pattern_name="api_docs", permanent=True)),
    re_path(r"^api/.*$", not_found, name="api_not_found"),
]
