"""A cluster that the agents of an earlier release have started gets a P4 switch."""

import signal

import pytest

from nfvportal.portal.inventory.models import Interface, Link
from tests.support.archive import unpacked_archive
from tests.support.consensus import NAMES, deployed, device_make, map_call
from tests.unit.compatibility.history import has_release, release_extract

RELEASE = "645a898"
pytestmark = [
    pytest.mark.django_db,
    pytest.mark.slow,
    pytest.mark.skipif(not has_release(RELEASE), reason="needs the git history"),
]


@pytest.mark.long
def test_members_of_an_older_agent_restart_to_use_a_switch_and_keep_their_data(tmp_path):
    def is_probing(status):
        return any("entries to 0 of 2 followers" in one["detail"] for one in status["members"])

    switch = device_make("switch", "127.9.9.9")
    (release := tmp_path / "release").mkdir()
    release_extract(RELEASE, release, "apps", "nfvportal", "pyproject.toml", "manage.py")
    with deployed("raft", tmp_path, code=release) as service:
        file = service.connection()
        map_call(file, "write", "a", "kept")
        old_pids = set(map(service.pid, NAMES))

        service.code = unpacked_archive()
        for name in NAMES:
            service.stop_agent(name, signal.SIGTERM)
            service.start_agent(name)
            port = Interface.objects.create(device=switch, name=f"to-{name}")
            Link.objects.create(
                name=name, a=port, b=Interface.objects.get(device__name=name), capacity_bps=10**9
            )
        service.connection("second")
        assert set(map(service.pid, NAMES)) == old_pids, "an update alone restarts no member"

        service.change("patch", service.url, {"switch": "switch"})
        service.wait(
            lambda status: status["is_ready"] and is_probing(status), "the leader looks for the switch"
        )
        assert not old_pids & set(map(service.pid, NAMES))
        assert map_call(file, "read", "a").text == "kept"
