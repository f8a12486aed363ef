"""What users see of a device's kernel: its page, and the warnings of forms."""

from typing import Any

import pytest
from django.test import Client

from nfvportal.plugins import AppManifest, KernelNeed
from nfvportal.plugins.discovery import AppError
from nfvportal.plugins.registry import Registry
from nfvportal.portal.inventory.kernel_needs import ACCEPTED, kernel_report
from nfvportal.portal.inventory.models import Device, Site
from tests.support.people import session_client

LACKS = {"nftables": False, "tc_bpf": False, "wireguard": False, "mptcp": False, "htb": True}
BOX = {"name": "box", "site": "lyon"}
FORMS = [
    (
        "/mptcp/sensors/add/",
        {**BOX, "interface": "eth1", "sampling_ratio": "0.01", "is_enforcer": "on"},
        "Blocking cannot work on box: its kernel lacks nftables.",
    ),
    (
        "/chains/classifiers/add/",
        {**BOX, "offloads_flows": "on"},
        "Flow offload cannot work on box: its kernel lacks BPF on interfaces.",
    ),
]


@pytest.fixture
def admin(db: None) -> Client:
    return session_client("admin", is_staff=True, is_superuser=True)


def box(support: Any) -> Device:
    site, capabilities = Site.objects.create(name="lyon"), {"kernel_support": support} if support else {}
    return Device.objects.create(
        name="box", site=site, kind="server", status="online", capabilities=capabilities
    )


@pytest.mark.parametrize(("path", "data", "warning"), FORMS)
def test_a_form_saves_nothing_until_its_warning_is_accepted(
    admin: Client, path: str, data: dict[str, str], warning: str
) -> None:
    box(LACKS)
    assert warning in admin.post(path, data).text
    assert Device.objects.get().roles == []
    assert warning not in admin.post(path, {**data, ACCEPTED: "on"}).text
    assert Device.objects.get().roles


@pytest.mark.parametrize("support", [None, ["nftables"], {"nftables": "no", "tc_bpf": None}])
def test_a_device_without_a_usable_report_gets_no_warning(admin: Client, support: Any) -> None:
    device = box(support)
    for path, data, _ in FORMS:
        assert "cannot work" not in admin.post(path, data).text
    assert "has not reported what its kernel can do" in admin.get(device.get_absolute_url()).text


def test_the_admin_warns_of_an_added_role(admin: Client) -> None:
    device = box(LACKS)
    data = {**BOX, "site": device.site_id, "kind": "server", "roles": "wan.host"}
    data |= {"interfaces-TOTAL_FORMS": 0, "interfaces-INITIAL_FORMS": 0}
    page = admin.post(f"/admin/inventory/device/{device.pk}/change/", data).text
    assert "An SD-WAN host cannot work on box: its kernel lacks Multipath TCP." in page


def test_the_page_says_what_follows_from_each_lack(admin: Client) -> None:
    device = box(None)
    columns = {"name": [*LACKS, "invented", []], "is_available": [*LACKS.values(), True, True]}
    kernel_report(device_id=device.pk, columns=columns)
    assert Device.objects.get().capabilities == {"kernel_support": LACKS}
    page = admin.get(device.get_absolute_url()).text
    assert "An encrypted tunnel uses wireguard-go, which is slower." in page
    assert "The TCP proxy cannot work." in page


def test_an_app_cannot_need_what_nobody_tries() -> None:
    app = AppManifest(name="shaper", title="Shaper", kernel_needs={"shaper.a": KernelNeed("It", ["cake"])})
    with pytest.raises(AppError, match="names 'cake'"):
        Registry(AppManifest(name="core", title="Core"), [app])
