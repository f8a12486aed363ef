"""Django's entry for the tasks and commands of this package."""

from django.apps import AppConfig


class FleetConfig(AppConfig):
    """Its tables belong to ``inventory``. The label leaves the name ``fleet`` to plugins."""

    name = "nfvportal.portal.fleet"
    label = "nfvportal_fleet"
