"""A device with a pinned key installs only a signed agent, and no older one."""

import hashlib
import io
import shutil
import subprocess
import zipfile

import pytest
from django.core.management import CommandError, call_command
from django.test import Client

from nfvportal import __version__
from nfvportal.agent import updates
from nfvportal.agent.signatures import KEYS_FILE, NAMESPACE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.fleet.agent_archive import agent_archive
from nfvportal.portal.fleet.update_job import outdated_agents
from nfvportal.portal.inventory.enrolment import enrolment_open
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.services import device_token_rotate
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.web import eventually, in_database, web_serve
from tests.unit.nfvportal.fleet.enrolled_agent import joined_agent, other_version

pytestmark = pytest.mark.skipif(not shutil.which("ssh-keygen"), reason="needs openssh-client")


def key_make(path):
    subprocess.run(
        ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "it's $mine", "-f", path], check=True
    )
    return path.with_suffix(".pub").read_text()


def signed(key, content, namespace=NAMESPACE):
    command = ["ssh-keygen", "-Y", "sign", "-n", namespace, "-f", key]
    return subprocess.run(command, input=content, capture_output=True, check=True).stdout


def agent_of(version):
    made = io.BytesIO()
    with zipfile.ZipFile(made, "w") as archive:
        archive.writestr("nfvportal/__init__.py", f'__version__ = "{version}"\n')
    return made.getvalue()


def gateway_make():
    return Device.objects.create(name="gw", site=Site.objects.create(name="lyon"), kind="gateway")


class Downloads:
    """A portal that serves whatever it likes."""

    def __init__(self, archive, signature):
        self._files = {"/join/agent.zip": archive, "/join/agent.zip.sig": signature}

    async def download(self, path, file, limit_bytes):
        return self._files[file]


async def test_only_a_newer_agent_with_a_pinned_keys_signature_is_fetched(tmp_path, monkeypatch):
    own, other = tmp_path / "own", tmp_path / "other"
    (tmp_path / KEYS_FILE).write_text(f"{key_make(tmp_path / 'spare')}{key_make(own)}# {key_make(other)}")
    monkeypatch.setattr(updates, "running_archive", lambda: tmp_path / "agent.zip")

    def fetch(archive, signature):
        return updates.fetch(Downloads(archive, signature), object(), hashlib.sha256(archive).hexdigest())

    new, old = agent_of("0.100.0"), agent_of("0.8.9")
    for signature in (b"", signed(own, old), signed(own, new, "git")):
        with pytest.raises(InvalidInputError, match="not of this version's"):
            await fetch(new, signature)
    with pytest.raises(InvalidInputError, match="not made with a pinned key"):
        await fetch(new, signed(other, new))
    with pytest.raises(InvalidInputError, match="older than"):
        await fetch(old, signed(own, old))
    assert not (tmp_path / "agent.new").exists()
    for archive in (new, agent_of(__version__)):
        assert (await fetch(archive, signed(own, archive))).read_bytes() == archive
    (tmp_path / KEYS_FILE).write_text("")
    with pytest.raises(InvalidInputError, match="public key"):
        await fetch(new, signed(own, new))


@pytest.mark.django_db
def test_enrolment_pins_the_configured_key_and_fails_for_an_invalid_one(tmp_path, settings):
    path = f"/join/{enrolment_open(device=gateway_make(), actor=None)}"
    assert KEYS_FILE not in Client().get(path).text
    settings.AGENT_SIGNING_KEYS = key = key_make(tmp_path / "key")
    (line,) = [line for line in Client().get(path).text.splitlines() if KEYS_FILE in line]
    subprocess.run(["sh", "-c", line], env={"folder": str(tmp_path)}, check=True)
    assert (tmp_path / KEYS_FILE).read_text().split() == key.split()[:2]
    settings.AGENT_SIGNING_KEYS = "key.pub"
    done = subprocess.run(["sh"], input=Client().get(path).content, capture_output=True, check=False)
    assert (done.returncode, b"AGENT_SIGNING_KEYS" in done.stderr) == (1, True)


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
async def test_a_pinned_agent_is_updated_once_the_signature_is_added(tmp_path, settings):
    key, signature = tmp_path / "key", tmp_path / "exported.sig"
    settings.AGENT_SIGNING_KEYS = key_make(key)
    (tmp_path / KEYS_FILE).write_text(key_make(tmp_path / "other"))
    (tmp_path / "agent.zip").write_bytes(other_version())
    token = await in_database(lambda: device_token_rotate(device=gateway_make(), actor=None))
    (tmp_path / "token").write_text(token)

    def update():
        job = Job.objects.create(kind="inventory.update_agents", params={"pause_s": 0})
        run_job(str(job.pk))
        return Job.objects.get(pk=job.pk)

    def sign():
        call_command("agent", "export", str(tmp_path / "exported"))
        signature.write_bytes(signed(key, other_version()))
        with pytest.raises(CommandError, match="not of this version's"):
            call_command("agent", "add-signature", str(signature))
        with pytest.raises(CommandError, match="is the archive"):
            call_command("agent", "add-signature", str(tmp_path / "exported"))
        signature.write_bytes(signed(key, (tmp_path / "exported").read_bytes()).replace(b"\n", b"\r\n"))
        call_command("agent", "add-signature", str(signature))

    async with web_serve(tmp_path) as server:
        with joined_agent(tmp_path, server.url):
            await eventually(lambda: in_database(lambda: outdated_agents().exists()))
            assert "add-signature" in (await in_database(update)).error
            await in_database(sign)
            assert "gw: rejected the update: signature: was not made" in (await in_database(update)).error
            (tmp_path / KEYS_FILE).write_text(settings.AGENT_SIGNING_KEYS)
            assert (await in_database(update)).result == {"updated": 1}
    assert (tmp_path / "agent.zip").read_bytes() == agent_archive()
