"""What ``base.html`` needs to draw the menu and the breadcrumbs."""

from html import unescape
from typing import Any

from django import template
from django.utils.safestring import SafeString

from nfvportal.portal.accounts.access import may_open
from nfvportal.portal.overview.navigation.breadcrumbs import Crumb, place_of
from nfvportal.portal.overview.navigation.menu import menu_of
from nfvportal.portal.web.pages.form_layout import PageForm

register = template.Library()
register.filter(may_open)


@register.simple_block_tag
def capture(content: SafeString) -> SafeString:
    """Return the rendered content, for ``as NAME``: a template's block can stand in one place only."""
    return content


@register.simple_tag(takes_context=True)
def navigation(context: template.Context, title_html: str) -> dict[str, Any]:
    """Return the user's ``menu``, and the page's ``branch`` in it, its ``crumbs`` and its ``title``.

    A view may name further ancestors in the context value ``crumbs``, as pairs of text and address.
    """
    request, form = context.get("request"), context.get("form")
    if request is None:
        return {}
    menu = menu_of(request.user)
    given = [Crumb(text, url) for text, url in context.get("crumbs") or ()]
    place = place_of(request, menu, given, form.back if isinstance(form, PageForm) else "")
    title = unescape(title_html)
    if place.crumbs:  # a window's title may repeat the object, as in "Tools · Lyon"
        title = title.removesuffix(f" · {place.crumbs[-1].text}")
    return {"menu": menu, "branch": place.branch, "crumbs": place.crumbs, "title": title}
