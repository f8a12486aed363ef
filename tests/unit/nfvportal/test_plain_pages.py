"""Pages that need no script, as HTML."""

import re

import pytest
from django.test import Client

from tests.support.people import session_client

pytestmark = pytest.mark.django_db


@pytest.mark.parametrize("path", ["/nowhere/", "/chains/no-such-chain/"])
def test_an_unknown_address_says_so(path):
    response = session_client("admin").get(path)
    assert (response.status_code, "Page not found</h1>" in response.text) == (404, True)


def test_a_wrong_password_is_rejected_with_a_message():
    response = Client().post("/login/", {"username": "vera", "password": "wrong-password"})
    assert re.search(r'role="alert".*correct username and password', response.text, re.DOTALL)


def test_a_token_is_shown_once_and_can_be_revoked():
    client = session_client("admin")
    created = client.post("/tokens/", {"name": "script", "days": 1}, follow=True).text
    (token,) = re.findall(r'id="new-token"[^>]*>(nfv_api_[^<]+)', created)
    program = Client(headers={"Authorization": f"Bearer {token}"})
    assert program.get("/api/v1/alarms/").status_code == 200
    listed = client.get("/tokens/").text
    assert token not in listed
    (revoke,) = re.findall(r'action="(/tokens/\d+/[^"]*)"', listed)
    assert "revoked" in client.post(revoke, follow=True).text
    assert program.get("/api/v1/alarms/").status_code == 401
