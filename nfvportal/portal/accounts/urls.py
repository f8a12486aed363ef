"""URLs of login, logout and API tokens."""

from allauth.account.views import reauthenticate
from allauth.socialaccount.providers.openid_connect import views as openid_connect
from django.urls import include, path
from django.views.generic import RedirectView

from nfvportal.portal.accounts import views

urlpatterns = [
    path("login/", views.login, name="login"),
    # Names that allauth looks up. Of its pages only these are served: nobody signs up or gets a password by mail.
    path("login/", views.login, name="account_login"),
    path("login/again/", reauthenticate, name="account_reauthenticate"),
    path(
        "login/cancelled/", RedirectView.as_view(pattern_name="login"), name="socialaccount_login_cancelled"
    ),
    path("login/<str:provider_id>/", openid_connect.login, name="openid_connect_login"),
    path("login/<str:provider_id>/callback/", openid_connect.callback, name="openid_connect_callback"),
    path("second-factor/", include("allauth.mfa.urls")),
    path("logout/", views.logout, name="logout"),
    path("password/", views.password, name="password"),
    path("tokens/", views.tokens, name="tokens"),
    path("tokens/<int:token_id>/revoke/", views.token_revoke, name="token_revoke"),
]
