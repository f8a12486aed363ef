"""An installed manifest that ``nf check`` rejects stays usable, with an alarm."""

from dataclasses import asdict
from pathlib import Path

from django.utils import timezone

from apps.chains.agent.hosts.programs.installed import device_manifests
from apps.chains.agent.server.installed_types import TypeScanner
from apps.chains.services.manifest_alarms import MANIFEST_INVALID, manifest_alarms_sweep
from apps.chains.services.nf_reports import installed_types_record
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

TEXT = (Path(__file__).parent / "engine/programs/cases/manifest-counter-not-number.yaml").read_text()


def test_the_alarm_lasts_until_the_file_is_corrected_or_the_role_is_removed(fabric, tmp_path, monkeypatch):
    monkeypatch.setenv("NFV_PROGRAMS_FOLDER", str(tmp_path))
    server, scanner = fabric["dc-server-2"], TypeScanner()
    alarms = Alarm.objects.filter(kind=MANIFEST_INVALID, lasts=True)

    def install(text):
        (tmp_path / "watch.yaml").write_text(text)
        data = {"types": [asdict(one) for one in scanner.scan()]}
        event = Event.objects.create(
            type="chains.nf_types.state", at=timezone.now(), device_id=server.pk, data=data
        )
        installed_types_record(event=event)
        manifest_alarms_sweep()

    install(TEXT)
    assert "port_watch" in device_manifests()
    assert alarms.get().words.startswith("watch.yaml: line 30: output[0].add.attempts")
    install(TEXT.replace("attempts: one", "attempts: 1"))
    assert not alarms.exists()
    install(TEXT)
    Device.objects.filter(pk=server.pk).update(roles=[])
    manifest_alarms_sweep()
    assert not alarms.exists()
