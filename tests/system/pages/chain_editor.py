"""Draws, reads and deletes chains in the browser."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

API = "/api/v1/chains/"
DRAWN = ["vpn", "monitor", "firewall", "load_balancer"]


def call(page: Page, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
    """Call REST with the page's session; the page itself does not notice."""
    cookies = page.context.cookies()
    token = next(cookie["value"] for cookie in cookies if cookie["name"].startswith("nfvportal_csrf"))
    answer = page.request.fetch(
        API + path, method=method, data=body, headers={"X-CSRFToken": token, **(headers or {})}
    )
    assert answer.ok, answer.text()
    return answer.json() if answer.body() else None


def save_new(page: Page, name: str) -> None:
    """Save a new chain. Its page takes the new address first and then reloads, so the address alone says too little."""
    with page.expect_event("load"):
        page.locator("#save").click()
    assert page.url.endswith(f"/chains/{name}/")


def chain_delete(page: Page, name: str) -> None:
    """Delete a chain at the end of a test: its page may still ask for what is gone then, so it leaves first."""
    if not page.is_closed():
        page.goto("about:blank")
    call(page, "DELETE", f"chains/{name}/", headers={"If-Match": "*"})


def chain_body(name: str, types: list[str], **fields: Any) -> dict[str, Any]:
    nfs = [{"name": type_.replace("_", "-"), "type": type_} for type_ in types]
    return {"name": name, "title": name, "nfs": nfs, "rate_pps": 200, **fields}


@pytest.fixture
def chain(admin_page: Page) -> Iterator[Callable[..., str]]:
    """Makes chains through REST and deletes them after the test."""
    made: list[str] = []

    def make(name: str, *types: str, **fields: Any) -> str:
        call(admin_page, "POST", "chains/", chain_body(name, list(types), **fields))
        made.append(name)
        return name

    yield make
    for name in made:
        chain_delete(admin_page, name)


def cards(page: Page) -> Locator:
    return page.locator("#strip .nf-card")


def drawn(page: Page, *names: str) -> None:
    """Expect these network functions in this order."""
    expect(cards(page).locator("strong")).to_have_text(list(names))
