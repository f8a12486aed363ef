"""Login, logout and the page of one's own API tokens."""

from typing import Any

from allauth.account.utils import perform_login
from django.contrib import messages
from django.contrib.auth.forms import AuthenticationForm
from django.contrib.auth.models import User
from django.contrib.auth.views import LoginView, LogoutView, PasswordChangeView
from django.db import transaction
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.urls import reverse_lazy
from django.views.decorators.http import require_POST

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts import services
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.accounts.forms import LoginForm, TokenForm, browser_remember
from nfvportal.portal.accounts.selectors import token_data, token_list
from nfvportal.portal.audit.services import audit_record


class BrakedLoginView(LoginView):
    """Login by password; the browser is remembered, so that strangers cannot lock its person out."""

    template_name = "accounts/login.html"
    authentication_form = LoginForm

    def form_valid(self, form: AuthenticationForm) -> HttpResponse:
        """Log in, or ask for the second factor."""
        user = form.get_user()
        response: HttpResponse = perform_login(self.request, user, redirect_url=self.get_success_url())
        browser_remember(response, user.get_username())
        return response


class OwnPasswordView(PasswordChangeView):
    """One's own new password."""

    template_name = "accounts/password.html"
    success_url = reverse_lazy("overview")

    @transaction.atomic
    def form_valid(self, form: Any) -> HttpResponse:
        """Set it, and leave an audit entry."""
        response = super().form_valid(form)
        user = form.user
        audit_record(
            actor=user,
            action="accounts.password_change",
            subject=user.get_username(),
            before=None,
            after=None,
            request=self.request,
        )
        messages.success(self.request, "Your password has been changed.")
        return response


login = BrakedLoginView.as_view(redirect_authenticated_user=True)
# The admin's own login form has no brake on guessing. No redirect here: the admin sends back whoever is not staff.
admin_login = BrakedLoginView.as_view()
logout = LogoutView.as_view()
password = role_required(Role.MEMBER, by_site=True)(OwnPasswordView.as_view())  # type: ignore[arg-type]  # it renders at once


@role_required(Role.VIEWER, by_site=True)
def tokens(request: HttpRequest) -> HttpResponse:
    """List one's own tokens; create one and show its text once."""
    user = request.user
    assert isinstance(user, User)
    form = TokenForm(request.POST or None)
    new_token = None
    if request.method == "POST" and form.is_valid():
        fields = form.cleaned_data
        try:
            _, new_token = services.api_token_create(
                user=user, name=fields["name"], days=fields["days"], can_write=fields["can_write"]
            )
            form = TokenForm()
        except InvalidInputError as error:
            form.add_error(error.field, error.limit)
    context = {
        "tokens": [token_data(token) for token in token_list(user)],
        "new_token": new_token,
        "form": form,
    }
    return render(request, "accounts/tokens.html", context)


@require_POST
@role_required(Role.VIEWER, by_site=True)
def token_revoke(request: HttpRequest, token_id: int) -> HttpResponse:
    """End one of one's own tokens."""
    user = request.user
    assert isinstance(user, User)
    services.api_token_revoke(token=get_object_or_404(token_list(user), pk=token_id), actor=user)
    return redirect("tokens")
