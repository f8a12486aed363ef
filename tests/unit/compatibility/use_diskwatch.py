"""Use every feature of the example app diskwatch. ``test_examples.py`` runs this on an empty database."""

import asyncio
import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace

import django

django.setup()

from django.contrib.auth.models import User  # noqa: E402
from django.core.management import call_command  # noqa: E402
from django.test import Client  # noqa: E402

from nfvportal.celery import app  # noqa: E402
from nfvportal.plugins.registry import registry  # noqa: E402
from nfvportal.portal.fleet.agent_archive import agent_archive  # noqa: E402
from nfvportal.portal.inventory.desired_states import device_reconcile  # noqa: E402
from nfvportal.portal.inventory.models import DesiredState  # noqa: E402

ROLE = "diskwatch.probe"


async def first_sample(spec):
    samples = asyncio.Queue()
    role = resolve_name(registry().roles[ROLE].implementation)(SimpleNamespace(sample=samples.put_nowait))
    await role.apply(spec)
    async with asyncio.timeout(120):
        columns = await samples.get()
    await role.close()
    return columns


def main():
    call_command("migrate", "diskwatch", verbosity=0, skip_checks=True)
    client = Client(headers={"host": "localhost"})
    client.force_login(User.objects.create_superuser("olga"))

    def post(path, body):
        response = client.post(f"/api/v1/{path}", body, content_type="application/json")
        assert response.status_code < 300, (path, response.content)
        return response.json()

    post("inventory/sites/", {"name": "lyon"})
    device = post("inventory/devices/", {"name": "nas", "site": "lyon", "kind": "server", "roles": [ROLE]})
    disk = post("diskwatch/disks/", {"device": "nas", "path": "/", "limit_percent": 0})
    device_reconcile(device["id"])
    columns = asyncio.run(first_sample(DesiredState.objects.get(role=ROLE).spec))
    app.loader.import_default_modules()
    app.tasks[registry().roles[ROLE].samples_task](device["id"], columns)
    (alarm,) = client.get("/api/v1/alarms/").json()["results"]
    assert (alarm["kind"], alarm["subject"]) == ("diskwatch.disk_full", "nas:/")

    for page, text in {
        "/diskwatch/": f"{columns['used_percent'][0]} %",
        f"/devices/{device['id']}/": "Measures /",
        "/": "1 almost full",
        "/search/?q=nas": "limit 0 %",
    }.items():
        assert text in client.get(page).content.decode(), page

    run = post("interfaces/actions/diskwatch.set_limit/", {"device": "nas", "limit_percent": 5})
    assert post("interfaces/queries/diskwatch.usage/", {"device": "nas"})["limit_percent"] == 5
    post(f"interfaces/runs/{run['id']}/undo/", {})
    disks = {"diskwatch.disks": [{"device": "nas", "path": "/", "limit_percent": 7}]}
    (change,) = post("config/apply/", disks)["result"]["changes"]
    assert (change["before"], change["after"]) == ({"limit_percent": 0}, {"limit_percent": 7})
    assert (
        client.delete(f"/api/v1/diskwatch/disks/{disk['id']}/", headers={"if-match": "*"}).status_code == 204
    )

    # A device has only the archive: what the role imports must be in it.
    Path("agent.zip").write_bytes(agent_archive())
    code = (
        "import sys; sys.path.insert(0, 'agent.zip'); import nfvportal.agent.roles, nfvportal_diskwatch.agent"
    )
    subprocess.run([sys.executable, "-IS", "-c", code], check=True)
    print(sys.modules["nfvportal_diskwatch"].__file__)


if __name__ == "__main__":
    main()
