"""Site pairs as people enter them: by REST and in the admin, with the same checks, and out again without a trace."""

import json
from typing import Any

import pytest
from django.test import Client

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import FailoverEvent, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.services import pair_save, pairs_delete
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import Device, DeviceMark, Link
from tests.support.demo import failover_make
from tests.support.devices import desired_spec
from tests.support.people import session_client, token_client
from tests.unit.wan.branches import branches_enter, branches_make, headquarters_make

pytestmark = pytest.mark.django_db
API = "/api/v1/wan/site-pairs/"
ADMIN = "/admin/wan/sitepair/"
BODY = {
    "name": "b1-hq",
    "gateway_a": "b1-gw",
    "gateway_b": "hq-gw",
    "remote_prefixes": ["10.200.0.0/24"],
    "links": ["b1-fiber", "b1-dsl"],
    "virtual_subnets": [
        {"index": 1, "prefix": "10.100.1.0/25", "is_default": True},
        {"index": 2, "prefix": "10.100.1.128/25"},
    ],
}


@pytest.fixture
def hq() -> Device:
    """Headquarters and two branches that were entered, none of them paired yet."""
    gateway = headquarters_make()
    branches_enter([1, 2], gateway)
    return gateway


@pytest.fixture
def api(hq: Device) -> Client:
    return token_client("admin", can_write=True)


def _send(client: Client, method: str, path: str, body: Any = None, tag: str = "") -> Any:
    headers = {"If-Match": tag} if tag else {}
    return getattr(client, method)(path, body, content_type="application/json", headers=headers)


def _marked() -> set[str]:
    """Return the devices that were marked since the last call."""
    ids = set(DeviceMark.objects.values_list("device_id", flat=True))
    DeviceMark.objects.all().delete()
    return set(Device.objects.filter(pk__in=ids).values_list("name", flat=True))


@pytest.mark.slow
def test_pair_is_made_read_changed_and_deleted_by_rest(api: Client) -> None:
    made = _send(api, "post", API, BODY)
    assert made.status_code == 201, made.content
    pair = made.json()
    assert {name: pair[name] for name in ("name", "gateway_a", "gateway_b", "links")} == {
        name: BODY[name] for name in ("name", "gateway_a", "gateway_b", "links")
    }
    assert pair["virtual_subnets"][1] == {
        "index": 2, "prefix": "10.100.1.128/25", "is_default": False, "home": None,
    }  # fmt: skip
    address = f"{API}{pair['id']}/"
    read = api.get(address)
    assert (read.json(), read.headers["ETag"]) == (pair, made.headers["ETag"])
    assert "key" not in read.content.decode()
    change = {"links": ["b1-dsl"], "probe_interval_ms": 50}
    assert _send(api, "patch", address, change).status_code == 428
    changed = _send(api, "patch", address, change, read.headers["ETag"])
    assert changed.json() == {**pair, **change}
    assert _send(api, "patch", address, change, read.headers["ETag"]).status_code == 412
    whole = {name: value for name, value in pair.items() if name != "id"}
    assert _send(api, "put", address, whole, changed.headers["ETag"]).json() == pair, (
        "what was read can be sent back"
    )
    assert _send(api, "delete", address, tag="*").status_code == 204
    assert not SitePair.objects.exists()
    entries = AuditEntry.objects.filter(action__startswith="wan.pair").order_by("pk")
    assert [entry.action for entry in entries] == [
        "wan.pair_create", "wan.pair_update", "wan.pair_update", "wan.pair_delete",
    ]  # fmt: skip
    assert (entries[1].before["links"], entries[1].after["links"]) == (["b1-dsl", "b1-fiber"], ["b1-dsl"])


def _with(subnet: dict[str, Any], at: int = 1) -> dict[str, Any]:
    subnets: list[dict[str, Any]] = [dict(row) for row in BODY["virtual_subnets"]]  # type: ignore[attr-defined]
    subnets[at].update(subnet)
    return {"virtual_subnets": subnets}


REFUSED: list[tuple[dict[str, Any], str, str]] = [
    (
        _with({"prefix": "10.100.1.128"}),
        "virtual_subnets[1].prefix",
        "must be an IPv4 prefix like 10.1.1.0/24",
    ),
    (_with({"prefix": "10.100.1.129/25"}), "virtual_subnets[1].prefix", "the prefix is 10.100.1.128/25"),
    (
        _with({"prefix": "10.100.1.0/24"}),
        "virtual_subnets[1].prefix",
        "overlaps 10.100.1.0/25 of this site pair",
    ),
    (
        _with({"prefix": "10.100.2.0/26"}),
        "virtual_subnets[1].prefix",
        "overlaps 10.100.2.0/25 of site pair b2-hq",
    ),
    (
        _with({"prefix": "10.200.0.0/25"}),
        "virtual_subnets[1].prefix",
        "overlaps 10.200.0.0/24 of interface hq-gw:lan0; virtual subnets must not overlap",
    ),
    (_with({"index": 1}), "virtual_subnets[1].index", "1 is listed twice"),
    (_with({"index": 0}), "virtual_subnets[1].index", "greater than or equal to 1"),
    (
        _with({"is_default": True}),
        "virtual_subnets[1].is_default",
        "only one virtual subnet per IP version can be the default",
    ),
    (_with({"home": "b2-dsl"}), "virtual_subnets[1].home", "must be one of b1-fiber, b1-dsl"),
    ({"virtual_subnets": []}, "virtual_subnets", "must be 1 to 64 subnets of the branch"),
    ({"links": []}, "links", "must be 1 to 32 links that end at both gateways"),
    (
        {"links": ["b1-dsl", "b2-dsl"]},
        "links[1]",
        "b2-dsl connects b2-gw and hq-gw; it must connect b1-gw and hq-gw",
    ),
    ({"links": ["b1-dsl", "b1-dsl"]}, "links[1]", "b1-dsl is listed twice"),
    ({"links": ["b1-dsl", "nothing"]}, "links", "does not exist"),
    ({"gateway_a": "b1-host"}, "gateway_a", "b1-host needs the role wan.gateway"),
    ({"gateway_a": "hq-gw"}, "gateway_b", "must differ"),
    ({"remote_prefixes": ["10.200.0.1/24"]}, "remote_prefixes", "the prefix is 10.200.0.0/24"),
    ({"remote_prefixes": {"10.200.0.0/24": 1}}, "remote_prefixes", 'like ["10.20.0.0/24"]'),
    ({"remote_prefixes": [["10.200.0.0/24"]]}, "remote_prefixes", "must be an IPv4 prefix"),
    ({"tcp_bypass": ["0"]}, "tcp_bypass", "must be an IPv4 prefix"),
    ({"tcp_bypass": ["23-20"]}, "tcp_bypass", "must start with its lower port"),
    ({"tcp_bypass": ["1-257"]}, "tcp_bypass", "at most 256 ports"),
    ({"tcp_bypass": [22]}, "tcp_bypass", "must be an IPv4 prefix"),
    ({"tcp_bypass": {"22": 1}}, "tcp_bypass", 'like ["22", "10.20.0.7/32"]'),
    (
        {"has_tcp_proxy": True, "remote_prefixes": ["10.9.0.0/24"]},
        "has_tcp_proxy",
        "needs an address of the headquarters' gateway in one of the remote prefixes",
    ),
    ({"traffic_classes": ["video"]}, "traffic_classes", "from: voice, interactive, bulk, backup"),
    ({"traffic_classes": ["voice", "voice"]}, "traffic_classes", "from: voice"),
    ({"traffic_classes": "voice video"}, "traffic_classes", "from: voice"),
    ({"class_avoids": ["games=b1-dsl"]}, "class_avoids", 'like ["backup=lte"]'),
    ({"class_avoids": ["backup=b2-dsl"]}, "class_avoids", "must be one of b1-fiber, b1-dsl"),
    ({"call_copies": "twice"}, "call_copies", "must be one of never, doubtful, always"),
    ({"class_matches": ["other=tcp:1"]}, "class_matches", "must begin with one of voice"),
    ({"class_matches": ["voice=5004"]}, "class_matches", "'5004' must be like udp:5060-5061"),
    ({"name": "b2-hq"}, "name", "already exists"),
    ({"probe_port": 99999}, "probe_port", "less than or equal to 65535"),
    ({"colour": "red"}, "colour", "is not a writable field"),
]


@pytest.mark.slow
def test_what_a_pair_cannot_have_is_refused_by_field_in_words(api: Client, hq: Device) -> None:
    SitePair.objects.all().delete()
    second = json.loads(json.dumps(BODY).replace("b1-", "b2-").replace("10.100.1.", "10.100.2."))
    assert _send(api, "post", API, second).status_code == 201
    for change, field, words in REFUSED:
        answer = _send(api, "post", API, {**BODY, **change})
        assert answer.status_code == 400, (change, answer.content)
        (error,) = answer.json()["errors"]
        assert error["field"] == field, (change, error)
        assert words in error["limit"], (change, error)
    taken = _send(api, "post", API, {**second, "name": "other", "virtual_subnets": BODY["virtual_subnets"]})
    assert "b2-fiber already belongs to site pair b2-hq" in taken.json()["detail"]
    assert SitePair.objects.count() == 1


def test_classes_of_traffic_are_switched_on_one_by_one(api: Client) -> None:
    def classes() -> list[dict[str, Any]]:
        spec = (gateway_spec(Device.objects.get(name="hq-gw")) or {})["pairs"][0]
        found = parse_pair_spec(spec).classes
        assert [each.name for each in found] == [each["name"] for each in spec.get("classes", [])]
        return list(spec.get("classes", []))

    made = _send(
        api,
        "post",
        API,
        {
            **BODY,
            "class_matches": ["voice=udp:5004", "backup=10.200.0.7/32"],
            "class_avoids": ["backup=b1-dsl"],
        },
    )
    assert made.status_code == 201, made.content
    assert classes() == [], "nothing is sorted until somebody wants it"
    path = f"{API}{made.json()['id']}/"
    assert _send(api, "patch", path, {"traffic_classes": ["backup", "voice"]}, "*").status_code == 200
    voice, other, backup = classes()
    assert (voice["name"], voice["match"][0]) == ("voice", "udp:5004")
    assert (voice["copies"], other["copies"], other["match"]) == ("doubtful", "never", [])
    assert (backup["name"], backup["match"][0], backup["avoids"]) == ("backup", "10.200.0.7/32", ["b1-dsl"])


def test_proxy_is_one_switch(api: Client) -> None:
    body = {**BODY, "has_tcp_proxy": True, "tcp_bypass": ["22", "10.200.0.9/32", "80-81"]}
    made = _send(api, "post", API, body)
    assert made.status_code == 201, made.content
    near, far = (
        (gateway_spec(Device.objects.get(name=name)) or {})["pairs"][0]["proxy"]
        for name in ("b1-gw", "hq-gw")
    )
    hosts = [["10.100.1.0/25", "10.100.1.128/25"], ["10.200.0.0/24"]]
    assert near == {
        "hosts": hosts[0],
        "peer_hosts": hosts[1],
        "addresses": ["10.100.1.1", "10.100.1.129"],
        "peer": "10.200.0.1",
        "bypass_ports": [22, 80, 81],
        "bypass_prefixes": ["10.200.0.1/32", "10.200.0.9/32"],
    }
    assert far == {
        "hosts": hosts[1],
        "peer_hosts": hosts[0],
        "addresses": ["10.200.0.1"],
        "peer": "",
        "bypass_ports": [22, 80, 81],
        "bypass_prefixes": ["10.100.1.1/32", "10.100.1.129/32", "10.200.0.9/32"],
    }
    off = _send(api, "patch", f"{API}{made.json()['id']}/", {"has_tcp_proxy": False}, "*")
    assert off.json()["tcp_bypass"] == body["tcp_bypass"]
    assert "proxy" not in (gateway_spec(Device.objects.get(name="b1-gw")) or {})["pairs"][0]


def test_change_of_one_branch_marks_its_two_ends_and_their_hosts(hq: Device) -> None:
    branches_make([3, 4], hq)
    pair = SitePair.objects.get(name="b3-hq")
    _marked()
    pair.probe_multiplier = 5
    pair_save(pair=pair, actor=None)
    assert _marked() == {"b3-gw", "b3-host", "hq-gw", "hq-host"}
    pairs_delete(pairs=[pair], actor=None)
    assert _marked() == {"b3-gw", "b3-host", "hq-gw", "hq-host"}


def test_branch_that_makes_the_headquarters_probe_less_often_marks_all_others(
    api: Client, hq: Device
) -> None:
    branches_make(range(3, 13), hq)
    _marked()
    assert _send(api, "post", API, BODY).status_code == 201
    assert _marked() >= {f"b{number}-gw" for number in range(3, 13)}, "21 links take 20 ms instead of 10"


def test_rows_that_stay_keep_their_history_and_a_link_that_goes_takes_its_own(hq: Device) -> None:
    branches_make([3], hq)
    pair = SitePair.objects.get()
    for link in ("b3-fiber", "b3-dsl"):
        failover_make(link)
    kept = WanLink.objects.get(link__name="b3-dsl").pk
    pair_save(pair=pair, links=[Link.objects.get(name="b3-dsl")], actor=None)
    assert WanLink.objects.get().pk == kept
    assert FailoverEvent.objects.get().wan_link_id == kept
    assert (pair.epochs.first() or pair).mapping == {"1": "b3-dsl", "2": "b3-dsl"}


# --- the admin ---


def _form(**changes: Any) -> dict[str, Any]:
    """Return the admin's form as a script posts it."""
    fields: dict[str, Any] = {
        "name": "b1-hq", "gateway_a": _id(Device, "b1-gw"), "gateway_b": _id(Device, "hq-gw"),
        "remote_prefixes": '["10.200.0.0/24"]', "probe_interval_ms": 10, "probe_multiplier": 3, "probe_port": 3784,
        "hold_base_s": 1, "hold_max_s": 60, "call_copies": "doubtful",
        "links-0-link": _id(Link, "b1-fiber"), "links-1-link": _id(Link, "b1-dsl"),
        "subnets-0-index": 1, "subnets-0-prefix": "10.100.1.0/25", "subnets-0-is_default": "on",
        "subnets-1-index": 2, "subnets-1-prefix": "10.100.1.128/25",
    }  # fmt: skip
    for part in ("links", "subnets"):
        fields |= {f"{part}-TOTAL_FORMS": 2, f"{part}-INITIAL_FORMS": 0}
    return {**fields, **changes}


def _id(model: Any, name: str) -> int:
    return int(model.objects.get(name=name).pk)


def test_admin_s_form_saves_by_the_same_service(hq: Device) -> None:
    client = session_client("admin", is_staff=True, is_superuser=True)
    page = client.get(f"{ADMIN}add/").content.decode()
    assert "Branch gateway (a)" in page
    assert "The gateway of the virtual subnets" in page
    answer = client.post(f"{ADMIN}add/", _form(_save="Save"), follow=True)
    assert "was added successfully" in answer.content.decode()
    pair = SitePair.objects.get()
    assert AuditEntry.objects.get(action="wan.pair_create").after["links"] == ["b1-dsl", "b1-fiber"]
    rows = {f"links-{at}-id": row.pk for at, row in enumerate(pair.links.all())}
    rows |= {f"subnets-{at}-id": row.pk for at, row in enumerate(pair.subnets.all())}
    initial = {"links-INITIAL_FORMS": 2, "subnets-INITIAL_FORMS": 2}
    home = pair.links.get(link__name="b1-dsl").pk
    change = {"links-1-DELETE": "on", "subnets-0-home": home, "subnets-1-home": rows["links-0-id"]}
    answer = client.post(f"{ADMIN}{pair.pk}/change/", _form(**rows, **initial, **change), follow=True)
    assert "was changed successfully" in answer.content.decode()
    assert [row.link.name for row in pair.links.all()] == ["b1-fiber"]
    homes = [row.home.link.name if row.home else None for row in VirtualSubnet.objects.all()]
    assert homes == [None, "b1-fiber"], "a home whose link went is planned anew"


def test_admin_warns_before_an_option_is_enabled_that_a_kernel_lacks(hq: Device) -> None:
    client = session_client("admin", is_staff=True, is_superuser=True)
    Device.objects.filter(name="b1-gw").update(capabilities={"kernel_support": {"packet_log": False}})
    form = _form(has_disjoint_paths="on")
    page = client.post(f"{ADMIN}add/", form).text
    assert "“disjoint paths” cannot work on b1-gw: its kernel lacks" in page
    assert '<input type="checkbox" name="accept_kernel_warnings">' in page
    assert "cannot work on hq-gw" not in page, "it has reported nothing"
    assert not SitePair.objects.exists()
    assert client.post(f"{ADMIN}add/", form | {"accept_kernel_warnings": "on"}).status_code == 302
    change = f"{ADMIN}{SitePair.objects.get().pk}/change/"
    assert "cannot work" not in client.post(change, form).text, "it is enabled already"


TYPED: list[tuple[dict[str, Any], str]] = [
    ({"subnets-1-prefix": "10.100.1.0/24"}, "overlaps 10.100.1.0/25 of this site pair"),
    ({"subnets-1-prefix": "somewhere"}, "must be an IPv4 prefix like 10.1.1.0/24"),
    ({"subnets-1-is_default": "on"}, "only one virtual subnet per IP version can be the default"),
    ({"links-TOTAL_FORMS": 0}, "must be 1 to 32 links that end at both gateways"),
    ({"remote_prefixes": '["10.200.0.7/24"]'}, "the prefix is 10.200.0.0/24"),
    ({"has_tcp_proxy": "on", "remote_prefixes": "10.9.0.0/24"}, "needs an address of the headquarters"),
]


@pytest.mark.slow
def test_admin_says_what_is_wrong_where_it_was_typed(hq: Device) -> None:
    client = session_client("admin", is_staff=True, is_superuser=True)
    for change, words in TYPED:
        page = client.post(f"{ADMIN}add/", _form(**change)).content.decode()
        assert words in page, change
    wrong = client.post(f"{ADMIN}add/", _form(**{"links-1-link": _id(Link, "b2-dsl")})).context
    links = next(item.formset for item in wrong["inline_admin_formsets"] if item.formset.prefix == "links")
    assert "it must connect b1-gw and hq-gw" in links.forms[1].errors["link"][0]
    assert not SitePair.objects.exists()


@pytest.mark.slow
def test_whole_branch_can_be_taken_out_in_the_admin(hq: Device) -> None:
    """What a pair drags along is history, which nobody may delete by itself: it must not keep the pair alive."""
    branches_make([3, 4], hq)
    failover_make("b3-dsl")
    client = session_client("admin", is_staff=True, is_superuser=True)
    assert len(desired_spec("hq-gw", "wan.gateway")["pairs"]) == 2
    used = client.post(
        f"/admin/inventory/link/{_id(Link, 'b3-dsl')}/delete/", {"post": "yes"}
    ).content.decode()
    assert "site pair b3-hq (b3-dsl)" in used
    doomed = [
        ("wan/sitepair", SitePair.objects.filter(name="b3-hq")),
        ("inventory/link", Link.objects.filter(name__startswith="b3-")),
        ("inventory/device", Device.objects.filter(name__startswith="b3-")),
    ]
    for path, rows in doomed:
        for pk in rows.values_list("pk", flat=True):
            answer = client.post(f"/admin/{path}/{pk}/delete/", {"post": "yes"}, follow=True)
            assert "was deleted successfully" in answer.content.decode(), path
    assert [pair["name"] for pair in desired_spec("hq-gw", "wan.gateway")["pairs"]] == ["b4-hq"]
    action = {"action": "delete_selected", "_selected_action": SitePair.objects.get().pk, "post": "yes"}
    client.post(ADMIN, action)
    assert not SitePair.objects.exists()
    left = desired_spec("hq-gw", "wan.gateway")
    assert (left["pairs"], len(left["firewall"]["rejected_prefixes"])) == ([], 4)
    assert desired_spec("b4-gw", "wan.gateway") is None
