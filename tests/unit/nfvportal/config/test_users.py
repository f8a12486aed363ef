"""The section of users, and its protection against lockouts."""

import pytest
from allauth.socialaccount.models import SocialAccount
from django.contrib.auth.models import User

from nfvportal.portal.accounts.access import Role, role_of, sites_of
from nfvportal.portal.accounts.services import user_for_token
from nfvportal.portal.inventory.models import Site
from tests.support.people import token_make
from tests.support.web import user_make
from tests.unit.nfvportal.config.documents import apply, changed, errors, exported

pytestmark = pytest.mark.django_db


@pytest.fixture
def root():
    return User.objects.create(username="root", password="hash-of-root", is_staff=True, is_superuser=True)


def test_users_get_role_and_sites_but_no_password(root):
    text = "sites: [{name: b}, {name: a}]\nusers: [{name: ops, role: operator, sites: [b, a]}]"
    apply(text, actor=root)
    user = User.objects.get(username="ops")
    assert (role_of(user), sites_of(user)) == (Role.OPERATOR, set(Site.objects.values_list("pk", flat=True)))
    assert not user.has_usable_password()
    assert not apply(text).changes
    assert "hash-of-root" not in exported()
    assert "differs only in spelling or case" in errors("users: [{name: OPS}]")[0]


@pytest.mark.parametrize(
    ("fields", "is_revoked"), [("role: viewer", True), ("is_active: no", True), ("role: admin", False)]
)
def test_losing_rights_revokes_tokens(fields, is_revoked):
    token = token_make(user_make("ops", "operator"))
    apply(f"users: [{{name: ops, {fields}}}]")
    User.objects.update(is_active=True)
    assert (user_for_token(token) is None) == is_revoked


def test_prune_keeps_the_acting_user_and_single_sign_on_users(root):
    SocialAccount.objects.create(user=User.objects.create(username="sso"), provider="sso", uid="1")
    User.objects.create(username="former")
    outcome = apply("users: []", actor=root, prune=True)
    assert changed(outcome) == ["delete users former"]
    assert len(outcome.warnings) == 2


@pytest.mark.parametrize("field", ["is_active", "is_staff", "is_superuser"])
def test_acting_user_cannot_be_locked_out(root, field):
    (line,) = errors(f"users: [{{name: root, {field}: false}}]", actor=root)
    assert line.endswith(f"{field}: cannot be turned off for your own account")


def test_command_line_cannot_remove_the_last_superuser_who_can_log_in(root):
    (line,) = errors("users: [{name: new, is_staff: true, is_superuser: true}]", prune=True)
    assert "no active superuser with a password would remain" in line


def test_role_admin_alone_cannot_change_users():
    admin = user_make("admin", "admin")
    assert not apply(exported(), actor=admin).changes
    assert "only a superuser" in errors("users: [{name: admin, is_superuser: true}]", actor=admin)[0]
