"""The pages of the office."""

from tests.support.form_pages import FormPage

GATEWAY, HOST = "paris-gw", "paris-host"
FORMS = f"/wan/gateways/{GATEWAY}"


def page(operator, path):
    return FormPage(operator.browser, path)


def tab(operator, name):
    return page(operator, f"/sites/{operator.row('inventory/sites', 'paris')['id']}/{name}/").text


def explained(operator, **packet):
    query = {"site": "paris", "protocol": "tcp", **packet}
    return operator.post("interfaces/queries/inventory.explain_packet", query)["devices"][0]
