"""Pages and users for the tests of changes."""

from nfvportal.portal.config.models import ChangeSet
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.support.people import session_client

SHOP = "/wan/gateways/shop-gw"
# Where the address is not the section's name.
ROUTES = {
    **{name: f"inventory/{name}" for name in ("sites", "devices", "interfaces", "links")},
    "recipients": "notifications/recipients",
    "log_servers": "notifications/log-servers",
    "maintenance_windows": "notifications/maintenance-windows",
    "netbox_sources": "netbox/sources",
    "automation_rules": "automation/rules",
    "wan.standby_gateways": "wan/standbys",
    "cluster.route_protections": "cluster/clusters/{pk}/protection",
}


def rest_path(section):
    return f"/api/v1/{ROUTES.get(section, section.replace('.', '/').replace('_', '-'))}/"


def revert_page(client, row=None):
    return FormPage(client, f"{(row or ChangeSet.objects.first()).get_absolute_url()}revert/")


def restricted(role, site):
    client = session_client(role, name=f"{role}-{site}")
    apply({"users": [{"name": f"{role}-{site}", "sites": [site]}]})
    return client
