"""Pages and users for the tests of changes."""

from nfvportal.portal.config.models import ChangeSet
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.support.people import session_client

SHOP = "/wan/gateways/shop-gw"


def revert_page(client, row=None):
    return FormPage(client, f"{(row or ChangeSet.objects.first()).get_absolute_url()}revert/")


def restricted(role, site):
    client = session_client(role, name=f"{role}-{site}")
    apply({"users": [{"name": f"{role}-{site}", "sites": [site]}]})
    return client
