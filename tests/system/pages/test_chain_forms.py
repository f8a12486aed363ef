"""The forms of NFs: every type without JSON, rows by keyboard and on a phone, and views that lose nothing."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from playwright.sync_api import Locator, Page, Route, expect

from apps.chains import seeds
from apps.chains.engine.nfs.shipped import shipped_types
from tests.bed.pages import WatchedPage, press_until_focused
from tests.system.pages.chain_editor import call, cards, chain_body, chain_delete, save_new
from tests.system.pages.chain_editor import chain as chain
from tests.system.pages.looks import assert_all_looks, assert_fits_and_reads

SIGNATURE = (
    {
        "Add signature": {
            "Name": "shell",
            "Text": "/bin/sh ",
            "Protocol": "TCP",
            "Destination ports": "80, 81-83",
        }
    },
    {"signatures": [{"name": "shell", "pattern": "/bin/sh ", "proto": "tcp", "dst_port": [80, "81-83"]}]},
)
RULE = 'alert tcp any any -> any any (msg:"a"; sid:1;)'
SURICATA = (
    {"Rules": RULE, "Add signature action": {"Signature ID": "2012647", "Action": "drop"}},
    {"rules": RULE, "signature_actions": {"2012647": "drop"}},
)
# Type -> what is entered by label, or into the row that a button adds; and what is stored then.
FORMS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "firewall": (
        {"Add rule": {"Action": "deny", "Source": "network:guests", "Services": "tcp/25", "Comment": "Spam"},
         "If no rule matches": "allow"},
        {"rules": [{"action": "deny", "src": "network:guests", "services": "tcp/25", "comment": "Spam"}],
         "default": "allow"},
    ),
    "monitor": ({"Collector": "192.0.2.9:4739"}, {"collector": "192.0.2.9:4739", "both_directions": True}),
    "ids": SIGNATURE,
    "ips": SIGNATURE,
    "dpi": SIGNATURE,
    "load_balancer": (
        {"Virtual address": "10.9.0.99", "Add backend": {"Address": "10.9.0.20", "Weight": "3"}},
        {"vip": "10.9.0.99", "backends": [{"address": "10.9.0.20", "weight": 3}], "checks_backends": True},
    ),
    "nat": (
        {"Inside prefix": "10.0.0.0/8", "Public address": "192.0.2.1"},
        {"inside": "10.0.0.0/8", "public": "192.0.2.1"},
    ),
    "vpn": ({"Key": "only a key of a test"}, {"key": "secret"}),
    "url_filter": (
        {"Blocked websites": "# it is no site\na.example, b.example\nd.example/x,y", "Add a network by name": "guests"},
        {"blocked": ["# it is no site", "a.example, b.example", "d.example/x,y"], "networks": ["guests"],
         "blocks_quic": True},
    ),
    "rate_limiter": ({"Rate limit": "10 Mbit/s"}, {"rate_bps": 10_000_000, "both_directions": True}),
    "header_enrichment": (
        {"Add rule": {"DSCP": "46", "Protocol": "17"}},
        {"rules": [{"dscp": 46, "proto": 17}]},
    ),
    "waiter": ({"Delay, µs": "1 500"}, {"wait_us": 1500}),
    "nftables": (
        {"Rule set (nft)": "table bridge a {}"},
        {"ruleset": "table bridge a {}", "both_directions": True},
    ),
    "ngrep": ({"Pattern": "passwd"}, {"pattern": "passwd"}),
    "ndpi": ({"Report interval (s)": "5"}, {"interval_s": 5}),
    "nginx_cache": ({"Servers to bypass": "10.0.0.0/8"}, {"bypass": ["10.0.0.0/8"]}),
    "suricata_ids": SURICATA,
    "suricata_inline_ids": SURICATA,
    "suricata_ips": (SURICATA[0], SURICATA[1] | {"applies_to_open_flows": True, "drop_severity": "high"}),
}  # fmt: skip


@pytest.fixture
def page(admin_page: Page, watched: WatchedPage) -> Page:
    """The preview refuses long chains, and attachment points that this portal lacks."""
    watched.expected.append("status of 400")
    return admin_page


@pytest.fixture
def opened(page: Page, watched: WatchedPage, chain: Callable[..., str]) -> Callable[..., Locator]:
    """Opens a stored chain with one NF, and returns that NF's form."""

    def open_(type_: str, params: dict[str, Any]) -> Locator:
        chain("one-nf", nfs=[{"name": "nf", "type": type_, "params": params}])
        watched.open("/chains/one-nf/")
        expect(page.locator('.palette-item[data-type="firewall"]')).to_be_attached()
        expect(page.locator("#nf-title")).to_have_text("1 nf")
        return page.locator("#nf-params")

    return open_


def enter(form: Locator, values: dict[str, Any]) -> None:
    for label, value in values.items():
        if isinstance(value, dict):
            form.get_by_role("button", name=label).click()
            enter(form.locator(".list-body > .list-row").last, value)
            continue
        control = form.get_by_label(label, exact=True)
        if control.evaluate("control => control.tagName") == "SELECT":
            control.select_option(value)
        else:
            control.fill(value)
            control.blur()


def saved_params(page: Page) -> dict[str, Any]:
    page.locator("#save").click()
    expect(page.locator("#save-state")).to_contain_text("saved, version")
    return call(page, "GET", "chains/one-nf/")["nfs"][0]["params"]


@pytest.mark.long
def test_every_type_that_runs_is_configured_without_json(page: Page, watched: WatchedPage) -> None:
    assert set(FORMS) == {slug for slug, one in shipped_types().items() if one.implementation}
    watched.open("/chains/new/")
    page.get_by_role("textbox", name="Name", exact=True).fill("all-types")
    page.get_by_label("Show models and test types").check()
    for slug, (values, _) in FORMS.items():
        page.locator(f'.palette-item[data-type="{slug}"]').get_by_role("button").click()
        enter(page.locator("#nf-params"), values)
    save_new(page, "all-types")
    stored = {nf["type"]: nf["params"] for nf in call(page, "GET", "chains/all-types/")["nfs"]}
    page.locator('.nf-card[data-nf="rate-limiter"] .nf-main').click()
    expect(page.get_by_label("Rate limit", exact=True)).to_have_value("10 Mbit/s")
    chain_delete(page, "all-types")
    assert stored == {slug: params for slug, (_, params) in FORMS.items()}


def examples() -> Iterator[Any]:
    """The chains of the demo, the example configuration and the manual, and one with odd but valid values."""
    seeded = {name: nfs for name, _, nfs in seeds.CHAINS}
    seeded |= {seeds.HYBRID: seeds.INSPECTION, seeds.SURICATAS: seeds.TWO_RULE_SETS}
    for title, nfs in seeded.items():
        listed = [{"name": name, "type": type_, "params": params} for name, type_, params in nfs]
        yield pytest.param({"nfs": listed}, id=title)
    root = Path(__file__).parents[3]
    files = yaml.safe_load((root / "examples/config/chains.yml").read_text())["chains.chains"]
    guide = (root / "docs/chains/guide.md").read_text().partition("```yaml\n")[2].partition("```")[0]
    for index, one in enumerate([*files, yaml.safe_load(guide)]):
        yield pytest.param({key: one[key] for key in one.keys() - {"name", "deployed"}}, id=f"file-{index}")
    matches = [{"proto": 6, "dst_port": "80-", "src": None, "dst": "any"}, {"src_port": [1, "2-3"]}, {}]
    rules = [{"action": "allow", **match} for match in matches]
    signature = {"name": " a", "pattern": "b\r\n", "severity": "critical"}
    odd = [
        {"name": "vpn", "type": "vpn", "params": {"key": "only a key of a test"}},
        {"name": "fw", "type": "firewall", "params": {"rules": rules}},
        {"name": "ids", "type": "ids", "params": {"signatures": [signature]}},
        {"name": "model", "type": "cache", "params": {"any": [1, {"token": "t", "thing": None}]}},
    ]  # fmt: skip
    yield pytest.param({"nfs": odd}, id="odd")


@pytest.mark.parametrize("fields", list(examples()))
@pytest.mark.long
def test_opening_and_saving_changes_nothing(
    page: Page, watched: WatchedPage, chain: Callable[..., str], fields: dict[str, Any]
) -> None:
    before = call(page, "GET", f"chains/{chain('example', **fields)}/")
    watched.open("/chains/example/")
    expect(page.locator('.palette-item[data-type="firewall"]')).to_be_attached()
    for index, nf in enumerate(before["nfs"]):
        cards(page).nth(index).locator(".nf-main").click()
        page.get_by_label("Edit as JSON").check()
        assert json.loads(page.get_by_label("Parameters (JSON)").input_value()) == nf["params"]
        page.get_by_label("Edit as JSON").uncheck()
    expect(page.locator("#save-state")).to_have_text("saved, version 1")
    page.get_by_label("Rate, packets/s").fill("1")  # Save needs an edit
    with page.expect_request(lambda request: request.method == "PUT") as sent:
        page.locator("#save").click()
    expect(page.locator("#save-state")).to_have_text("saved, version 2")
    after = call(page, "GET", "chains/example/")
    body = sent.value.post_data_json
    assert {key for key in body if after[key] != before[key]} == {"rate_pps"}
    # The secrets are unchanged too: the portal makes no new version of the definition that it has.
    original = chain_body("example", [], **fields) | {"rate_pps": 1}
    assert call(page, "PUT", "chains/example/", original, {"If-Match": '"2"'})["version"] == 2


@pytest.mark.long
def test_rules_are_edited_by_keyboard_on_a_phone(page: Page, opened: Callable[..., Locator]) -> None:
    page.set_viewport_size({"width": 390, "height": 800})
    page.emulate_media(reduced_motion="reduce")
    old = {"action": "deny", "proto": "tcp", "dst_port": [23, 2323]}
    form, keys = opened("firewall", {"rules": [old, old | {"src": "10.0.0.0/8"}]}), page.keyboard
    expect(form.get_by_label("Services").first).to_have_value("tcp:23,2323")
    cards(page).first.locator(".nf-main").press("Enter")
    press_until_focused(page, form.get_by_role("button", name="Add rule"))
    keys.press("Enter")
    for text in ("allow", "10.1.0.0/24", "", "tcp:http"):
        keys.type(text)
        keys.press("Tab")
    third = form.get_by_role("group", name="Rule 3")
    expect(third.locator('[data-field$=".services"] .field-error')).to_contain_text("must be a port")
    expect(page.locator("#save")).to_be_disabled()
    assert_fits_and_reads(page, "the rule editor")
    keys.press("Shift+Tab")
    keys.type("tcp:80")
    press_until_focused(page, form.get_by_role("button", name="Move rule 3 up"))
    keys.press("Enter")
    keys.press("Enter")
    expect(form.get_by_role("button", name="Move rule 1 up")).to_be_focused()
    press_until_focused(page, third.get_by_label("Services"))
    keys.type("udp:69")
    keys.press("Shift+Tab")
    press_until_focused(page, form.get_by_role("button", name="Remove rule 2"), "Shift+Tab")
    keys.press("Enter")
    expect(form.get_by_role("button", name="Remove rule 2")).to_be_focused()
    assert saved_params(page)["rules"] == [
        {"action": "allow", "src": "10.1.0.0/24", "services": "tcp:80"},
        {"action": "deny", "src": "10.0.0.0/8", "services": "udp:69"},
    ]
    assert_all_looks(page, "the rule editor")


@pytest.mark.long
def test_thousands_of_rules_are_paged_searched_and_moved(page: Page, opened: Callable[..., Locator]) -> None:
    many = [{"action": "deny", "proto": "tcp", "dst_port": port} for port in range(1, 2001)]
    form = opened("firewall", {"rules": many})
    rows = form.locator(".list-body > .list-row")
    expect(rows).to_have_count(25)
    form.get_by_label("Find a rule").fill("tcp:1999")
    expect(rows).to_have_count(1)
    rows.get_by_label("Position").fill("2")
    page.keyboard.press("Enter")
    expect(rows.nth(1).get_by_label("Services")).to_have_value("tcp:1999")
    form.get_by_role("button", name="Add rule").click()
    expect(form.get_by_role("status")).to_have_text("2001 to 2001 of 2001")
    rows.get_by_label("Action").select_option("deny")
    rows.get_by_label("Destination").fill("nowhere")
    form.get_by_role("button", name="Previous").click()
    page.locator('[data-problem="nfs[0].params.rules[2000].dst"] button').click()
    expect(rows.get_by_label("Destination")).to_be_focused()
    page.keyboard.press("Control+z")
    rules = saved_params(page)["rules"]
    assert [rule.get("dst_port") for rule in (*rules[:3], *rules[-2:])] == [1, 1999, 2, 2000, None]


def test_the_networks_of_the_attachment_point_are_choices(page: Page, watched: WatchedPage) -> None:
    choices = {"networks": {"guests": ["10.1.0.0/24"]}, "rule_sets": [], "lists": []}
    page.route("**/form-choices/?attachment=branch&*", lambda route: route.fulfill(json=choices))
    watched.open("/chains/new/?attachment=branch&draw=url_filter,firewall")
    expect(page.get_by_label("Attachment point")).to_have_value("branch")
    form = page.locator("#nf-params")
    enter(form, {"Add rule": {"Action": "deny", "Source": "network:guest"}})
    expect(form).to_contain_text("has no network guest, so this matches nothing")
    expect(form.locator('option[value="network:guests"]')).to_have_count(2)
    cards(page).first.locator(".nf-main").click()
    form.get_by_role("checkbox", name="guests 10.1.0.0/24").check()
    page.get_by_role("group", name="Site networks").get_by_role("checkbox", name="guests").check()
    page.get_by_label("Edit as JSON").check()
    assert json.loads(page.get_by_label("Parameters (JSON)").input_value())["networks"] == ["guests"]


@pytest.mark.long
def test_any_schema_of_a_package_has_a_form(page: Page, opened: Callable[..., Locator]) -> None:
    text, whole = {"type": "string"}, {"type": "integer"}
    peer = {"type": "object", "properties": {"host": text, "token": text}}
    properties = {
        "peers": {"type": "array", "items": peer},
        "limits": {"type": "object", "additionalProperties": whole},
        "retry": {"type": "object", "properties": {"times": whole}},
        "modes": {"type": "array", "items": {"type": "string", "enum": ["fast", "safe"]}},
    }

    def with_schema(route: Route) -> None:
        answer = route.fetch().json()
        next(row for row in answer["results"] if row["slug"] == "cache")["form_schema"] = {
            "properties": properties
        }
        route.fulfill(json=answer)

    page.route("**/nf-types/*", with_schema)
    peers = [{"host": "a", "token": "1"}, {"host": "b", "token": "2"}]
    form = opened("cache", {"peers": peers, "limits": {"9": 1}, "old": [1], "older": 2})
    expect(form.get_by_label("token").first).to_have_value("")
    form.get_by_role("button", name="Move row 2 up").click()
    form.get_by_label("host").first.fill("c")
    enter(form.get_by_role("group", name="limits"), {"Add entry": {"Name": "9", "Value": "5"}})
    expect(page.locator("#problems")).to_contain_text("is already listed")
    form.get_by_role("group", name="Entry 2").get_by_label("Name").fill("3")
    enter(form, {"times": "4"})
    form.get_by_label("safe").check()
    form.get_by_role("button", name="Remove older").click()
    assert saved_params(page) == {
        "peers": [{"host": "c"}, {"host": "a", "token": "secret"}],
        "limits": {"9": 1, "3": 5},
        "retry": {"times": 4},
        "modes": ["safe"],
        "old": [1],
    }
