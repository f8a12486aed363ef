"""Django's admin as an app, with our own rights."""

from importlib import import_module

import django_stubs_ext
from django.contrib.admin.apps import SimpleAdminConfig
from django.utils.module_loading import module_has_submodule

from nfvportal.portal.base.django_apps import active_configs

# Lets admin classes name their model, as in ModelAdmin[Device]; Django's own are generic in their stubs only. This is
# the first app that Django loads; what loads the settings alone does without.
django_stubs_ext.monkeypatch()


class PortalAdminConfig(SimpleAdminConfig):
    """Names the site; it cannot stand in ``apps.py``, which has one app."""

    default_site = "nfvportal.portal.accounts.admin_site.PortalAdminSite"

    def ready(self) -> None:
        """Load the admin pages of every app that is enabled."""
        super().ready()
        for config in active_configs():
            if module_has_submodule(config.module, "admin"):
                import_module(f"{config.name}.admin")
