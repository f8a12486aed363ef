"""A gateway that an earlier release has enrolled gets this checkout's agent."""

from tests.compatibility.history import release_extract
from tests.compatibility.stored.test_agents import archive_build
from tests.vm.branch import GATEWAY, new_branch
from tests.vm.images import Image
from tests.vm.network import PORTAL_NAME
from tests.vm.waiting import wait_for

RELEASE = "645a898"
FOLDER = "/opt/nfvportal-agent"


def test_an_agent_of_645a898_is_updated(image: Image, tmp_path):
    release_extract(RELEASE, tmp_path, "nfvportal", "apps", "pyproject.toml", "manage.py")
    archive_build(tmp_path, tmp_path / "built")
    # That agent rejects a CA without key usage on Python 3.13.
    with new_branch(image, has_key_usage=True) as branch:
        gateway, admin = branch.gateway, branch.admin
        code = branch.command.split()[2].rpartition("/")[2]
        gateway.write(f"{FOLDER}/agent.zip", (tmp_path / "built/agent.zip").read_bytes())
        gateway.run(
            f"PYTHONPATH={FOLDER}/agent.zip python3 -m nfvportal.agent.join https://{PORTAL_NAME} {code} "
            f"--folder {FOLDER}"
        )
        branch.wait_working()

        admin.update_agent(GATEWAY)
        branch.wait_working()
        support = wait_for(
            lambda: admin.row("inventory/devices", GATEWAY)["capabilities"].get("kernel_support"),
            "the agent reports its kernel",
        )
        assert support["confinement"], "the update must not need a restart of the service"
