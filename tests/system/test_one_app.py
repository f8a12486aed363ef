"""The portal starts with each app alone, and has nothing of the others."""

import json
import subprocess
import sys

import pytest

from nfvportal.common.layout import DEFAULT_APPS, IMPORT_ROOT
from nfvportal.plugins.discovery import manifest_of
from nfvportal.server.portal import PortalOptions
from tests.bed.portal import whole_portal
from tests.support.examples import repetitions


@pytest.mark.parametrize("name", repetitions(["wan"], long=DEFAULT_APPS))
@pytest.mark.long
def test_one_app_alone(name, monkeypatch):
    monkeypatch.setenv("NFV_APPS", name)
    with whole_portal("--no-lab", "--topology", PortalOptions().topology) as portal:
        check = subprocess.run(
            [sys.executable, "-m", "nfvportal.server.check", "--url", portal.url],
            cwd=IMPORT_ROOT, env={**portal.environment, "NFV_CHECK_PASSWORD": portal.password},
            text=True, capture_output=True, timeout=600, check=False,
        )  # fmt: skip
        assert check.returncode == 0, check.stdout + check.stderr
        browser = portal.operator.browser
        overview, admin = (browser.request("GET", path)[2].decode() for path in ("/", "/admin/"))
        paths = json.loads(browser.request("GET", "/api/v1/schema/?format=json")[2])["paths"]
        roles = {role for device in browser.rows("/api/v1/inventory/devices/") for role in device["roles"]}
        tasks = (
            portal.paths.logs / "worker-control.log"
        ).read_text()  # a worker lists its tasks when it starts
        for other in DEFAULT_APPS:
            found = {
                "page": browser.request("GET", f"/{other}/")[0] != 404,
                "navigation": f'href="/{other}/"' in overview,
                "admin": f"/admin/{other}/" in admin,
                "REST": any(path.startswith(f"/api/v1/{other}/") for path in paths),
                "roles": bool(roles & manifest_of(other).roles.keys()),
                "tasks": f" . {other}." in tasks,
            }
            absent = {"admin": False, "roles": False} if other == "slices" else {}
            assert found == dict.fromkeys(found, other == name) | absent, other
        assert [log.name for log in portal.paths.logs.glob("*.log") if "Traceback" in log.read_text()] == []
