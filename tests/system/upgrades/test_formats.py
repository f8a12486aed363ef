"""Files that releases wrote still open: the exported configuration, and the log of a replicated map."""

import asyncio
import json
import re
import socket
import tarfile

import pytest

from apps.chains.seeds import catalogue_seed
from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.raft.disk import RaftDisk
from apps.cluster.agent.raft.node import RaftNode
from apps.cluster.engine.raft.protocol import Entry, Persist
from nfvportal.common.inputs.documents import read_document
from nfvportal.portal.config.bundle import bundle_read
from nfvportal.portal.config.services import config_apply, config_export
from tests.system.upgrades.installation import HERE, WITH_CONFIGURATION
from tests.system.upgrades.values import differences

pytestmark = pytest.mark.parametrize("release", WITH_CONFIGURATION)


@pytest.fixture
def files(release):
    with tarfile.open(HERE / f"{release}.tar.gz") as archive:
        return {member.name: archive.extractfile(member).read() for member in archive}


def test_the_export_changes_nothing_in_the_upgraded_portal(files, upgraded):
    bundle = bundle_read([("config.yaml", files["config.yaml"])], reads_host=True)
    assert config_apply(bundle, actor="ci", prune=True).changes == []


@pytest.mark.django_db
@pytest.mark.long(unless=["645a898"])
def test_the_export_configures_an_empty_portal(files, monkeypatch):
    secrets = json.loads(files["recorded.json"])["secrets"]
    for variable, name in {
        "RECIPIENTS__NOC__ADDRESS": "recipient_address",
        "RECIPIENTS__NOC__SECRET": "recipient_secret",
        "NETBOX_SOURCES": "netbox_token",
        "WAN_BGP_NEIGHBOURS": "bgp_password",
        "CHAINS_CHAINS": "vpn_key",
        "MPTCP_SUBSCRIPTIONS": "webhook_secret",
        "CLUSTER_CLUSTERS": "cluster_password",
    }.items():
        (reference,) = re.findall(rf"SECRET_{variable}\w*", files["config.yaml"].decode())
        monkeypatch.setenv(reference, secrets[name])
    catalogue_seed()
    config_apply(bundle_read([("config.yaml", files["config.yaml"])], reads_host=True), actor="ci")
    assert list(differences(read_document(files["config.yaml"]).value, config_export(), "")) == []


async def test_a_member_serves_the_map_from_the_old_log(files, tmp_path):
    (tmp_path / "raft.log").write_bytes(files["map/raft.log"])
    with socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        name = f"127.0.0.1:{free.getsockname()[1]}"
    # The recorded member's port may be in use here, so one more entry moves the member to a free one.
    disk = RaftDisk(tmp_path, ())
    state = disk.state
    assert state.snapshot.state, "the log begins with a snapshot of the map"
    disk.save(
        [Persist(state.term, state.vote, (Entry(state.entries[-1].index + 1, state.term, None, (name,)),))]
    )
    disk.close()
    recorded = json.loads(files["recorded.json"])["map"]
    node = RaftNode(name, tmp_path, bytes(32))
    try:
        async with asyncio.timeout(120), MapClient([name], bytes(32)) as client:
            assert {key: list(value) for key, value in (await client.read_prefix("")).items()} == recorded
            assert (await client.write("site", "Lyon", if_version=recorded["site"][1])).is_done
    finally:
        node.close()
