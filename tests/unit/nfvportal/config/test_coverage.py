"""Everything that operators can edit has a configuration section, or a stated reason for having none."""

from django.apps import apps
from django.contrib import admin
from django.contrib.auth.models import User
from django.test import RequestFactory
from django.urls import URLResolver, get_resolver
from rest_framework.request import Request

from nfvportal.plugins.registry import registry
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.section import SystemActor


def admin_models():
    request = RequestFactory().get("/")
    request.user = User(is_superuser=True, is_staff=True)
    for page in admin.site._registry.values():
        for each in (page, *page.get_inline_instances(request)):
            arguments = (request,) if each is page else (request, None)
            if each.has_add_permission(*arguments) or each.has_change_permission(*arguments):
                yield each.model


def rest_models(resolver):
    for item in resolver.url_patterns:
        if isinstance(item, URLResolver):
            yield from rest_models(item)
        elif {"create", "update", "partial_update"} & set(getattr(item.callback, "actions", {}).values()):
            request = Request(RequestFactory().post("/"))
            request.user = User(pk=1, is_superuser=True)
            yield item.callback.cls(request=request, action="create", kwargs={}).get_queryset().model


def test_every_editable_model_has_a_section_or_a_reason():
    sections = sections_for(SystemActor(""))
    covered = {label for each in sections for label in (each.rows().model._meta.label, *each.covers)}
    editable = {model._meta.label for model in (*admin_models(), *rest_models(get_resolver()))}
    assert {"inventory.Site", "accounts.SiteLimit", "notices.Silence", "chains.Chain"} <= editable
    exempt = registry().config_exempt
    assert editable - covered - exempt.keys() == set()
    assert covered & exempt.keys() == set()
    assert all(apps.get_model(label) and reason for label, reason in exempt.items())
